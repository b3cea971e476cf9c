//! Short forms in which the rows of a membership change travel.
//!
//! A change names every owner of every partition, but to a node that has its parent, only the members that differ are news. A
//! progress row has two bits for every partition, of which a few are set.
//!
//! Invariant: a short form is rebuilt to exactly the bytes of its row.

use super::Catalog;
use super::rows::CHANGE_GROUP;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{CHANGE_TEXT_BYTES_MAX, CHANGES_REMEMBERED_MAX, MEMBERS_MAX, N_MAX};
use crate::metadata::row::{Edit, Fact, Row, Subject};
use crate::names::NodeId;
use crate::ring::change::{ChangeId, ChangeLogEntry, ChangeProgress, Holders, RingChange};
use crate::ring::member::{self, Member, check_members};
use crate::ring::partition_set::PartitionSet;
use crate::ring::placement::Placement;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const BAD_STEP: DecodeError = DecodeError::Malformed("the short form of a change");

/// One node's progress row.
#[derive(Debug)]
pub struct ProgressRow<'a> {
    pub subject: &'a Subject,
    /// The node's index among the members after the change, followed by those before it.
    pub index: usize,
    /// How often the row was edited.
    pub count: u64,
    pub short_form: Option<&'a Bytes>,
}

impl Catalog {
    /// The progress rows of the current change, which has this id, by ascending index.
    pub fn progress_rows(&self, id: ChangeId) -> Vec<ProgressRow<'_>> {
        let Some(change) = self.change() else {
            return Vec::new();
        };
        let mut rows = Vec::new();
        let mut next = 0;
        for (subject, row, short_form) in self.rows.progress() {
            let (Subject::Progress(node), Fact::Progress(progress)) = (subject, &row.fact) else {
                continue;
            };
            if progress.change != id {
                continue;
            }
            while change
                .members
                .get(next)
                .is_some_and(|member| member.id < *node)
            {
                next += 1;
            }
            let index = if change
                .members
                .get(next)
                .is_some_and(|member| member.id == *node)
            {
                Some(next)
            } else {
                member::position(&change.members_before, node)
                    .map(|index| change.members.len() + index)
            };
            rows.extend(index.map(|index| ProgressRow {
                subject,
                index,
                count: row.edit.count,
                short_form,
            }));
        }
        rows.sort_by_key(|row| row.index);
        rows
    }

    /// Rebuilds a row of [`Self::progress_rows`].
    pub fn progress_row(
        &self,
        id: ChangeId,
        index: usize,
        short_form: Bytes,
    ) -> Result<Self, DecodeError> {
        let change = self.change().ok_or(BAD_STEP)?;
        let member = change
            .members
            .iter()
            .chain(&change.members_before)
            .nth(index)
            .ok_or(DecodeError::Malformed("the node of a progress row"))?;
        let partitions = change.partitions()?;
        let mut reader = Reader::new(short_form);
        let edit = Edit {
            count: reader.number()?,
            by: member.id.clone(),
        };
        let progress = ChangeProgress {
            change: id,
            copied: PartitionSet::decode_sparse(&mut reader, partitions)?,
            released: PartitionSet::decode_sparse(&mut reader, partitions)?,
            past: Vec::new(),
        };
        reader.finish()?;
        let mut rows = Self::default();
        rows.insert(
            Subject::Progress(member.id.clone()),
            Row::new(edit, Fact::Progress(progress)),
        );
        Ok(rows)
    }

    /// The current change for a node that has its parent; none if it does not start where the parent ends.
    pub fn change_step(&self) -> Option<Bytes> {
        let row = self
            .row(&Subject::Change)
            .filter(|row| row.more.is_empty())?;
        let change = self
            .change()
            .filter(|change| change.interrupted.is_none())?;
        let entry = change.log.last()?;
        let mut writer = Writer::default();
        writer.fixed(self.group_hash(CHANGE_GROUP));
        writer.number(row.edit.count);
        writer.node(&row.edit.by);
        writer.number(entry.issued_at_ms);
        writer.bytes(entry.what.as_bytes());
        let removed = missing_from(&change.members, &change.members_before);
        let removed: Vec<&NodeId> = removed.into_iter().map(|member| &member.id).collect();
        for names in [removed, change.dead.iter().collect()] {
            writer.number(names.len() as u64);
            names.into_iter().for_each(|node| writer.node(node));
        }
        let added = missing_from(&change.members_before, &change.members);
        writer.number(added.len() as u64);
        added
            .into_iter()
            .for_each(|member| member.encode(&mut writer));
        change.encode_more(&mut writer);
        Some(writer.finish())
    }

    /// Rebuilds the row of the next change from [`Self::change_step`], and from this catalog's placement.
    pub fn change_after(&self, step: Bytes, placement: &Placement) -> Result<Self, DecodeError> {
        let parent = self.change().ok_or(BAD_STEP)?;
        let mut reader = Reader::new(step);
        let fingerprint = reader.fixed()?;
        let edit = Edit {
            count: reader.number()?,
            by: reader.node()?,
        };
        let version = parent.version.saturating_add(1);
        let mut log = parent.log.clone();
        log.push(ChangeLogEntry {
            version,
            issued_at_ms: reader.number()?,
            by: edit.by.clone(),
            what: reader.text("a change", CHANGE_TEXT_BYTES_MAX)?,
        });
        let removed = decode_names(&mut reader)?;
        let dead = decode_names(&mut reader)?;
        let mut members: BTreeMap<NodeId, Member> = parent
            .members
            .iter()
            .filter(|member| !removed.contains(&member.id))
            .map(|member| (member.id.clone(), member.clone()))
            .collect();
        for _ in 0..reader.number_max("members", MEMBERS_MAX)? {
            let member = Member::decode(&mut reader)?;
            members.insert(member.id.clone(), member);
        }
        let partitions = placement.partitions();
        let blank = RingChange::first(partitions, vec![Member::new(edit.by.clone())])
            .map_err(|_| BAD_STEP)?;
        let mut change = RingChange {
            version,
            before: Holders::gather(partitions, |partition| placement.goal(partition, N_MAX)),
            members: members.into_values().collect(),
            members_before: parent.members.clone(),
            dead,
            log: log.split_off(log.len().saturating_sub(CHANGES_REMEMBERED_MAX)),
            ..blank
        };
        check_members(&change.members).map_err(|_| BAD_STEP)?;
        change.decode_more(&mut reader)?;
        reader.finish()?;
        let mut rows = Self::default();
        rows.insert(
            Subject::Change,
            Row::new(edit, Fact::Change(Box::new(change))),
        );
        if rows.group_hash(CHANGE_GROUP) != fingerprint {
            return Err(BAD_STEP);
        }
        Ok(rows)
    }
}

/// The members that `known` lacks, or has with another weight or zone.
fn missing_from<'a>(known: &[Member], members: &'a [Member]) -> Vec<&'a Member> {
    members
        .iter()
        .filter(|member| {
            member::position(known, &member.id).is_none_or(|index| known[index] != **member)
        })
        .collect()
}

fn decode_names(reader: &mut Reader) -> Result<BTreeSet<NodeId>, DecodeError> {
    (0..reader.number_max("nodes", MEMBERS_MAX)?)
        .map(|_| reader.node())
        .collect()
}
