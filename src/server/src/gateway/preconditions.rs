//! `If-Match` and `If-None-Match` (RFC 9110, 13.1), for reads and for writes.
//!
//! A write has one context and one condition. Where the headers say more, a get decides which of their tags to send.
//!
//! Invariant: such a get never replaces the condition of a write that has `If-Match`; the key's coordinator still checks it.

use super::call::GrpcCall;
use super::entity_tag::EntityTag;
use super::headers::{CONTEXT, text_of};
use super::json::{QuorumJson, decode_context, quorum_number};
use super::target::Addressed;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName};
use rejoin_wire::proto::v1::{self as proto, Condition};
use tonic::Status;

/// The conditions of a request.
pub struct Preconditions {
    if_match: Option<TagList>,
    if_none_match: Option<TagList>,
    quorum: Option<QuorumJson>,
}

/// The value of one of the two headers.
enum TagList {
    Any,
    /// Without the members that are no tags of this key, which match nothing.
    Tags(Vec<EntityTag>),
}

/// What a write is sent with.
pub struct WriteGuard {
    pub context: Bytes,
    pub condition: Condition,
}

/// What a get found just before a write.
struct CurrentVersions {
    tag: EntityTag,
    has_value: bool,
}

impl Preconditions {
    pub fn new(headers: &HeaderMap, addressed: &Addressed) -> Self {
        Self {
            if_match: TagList::new(headers, header::IF_MATCH, addressed),
            if_none_match: TagList::new(headers, header::IF_NONE_MATCH, addressed),
            quorum: None,
        }
    }

    /// A get that the conditions need uses the quorum of the write.
    pub fn with_quorum(self, quorum: Option<QuorumJson>) -> Self {
        Self { quorum, ..self }
    }

    /// For a get that has found one value with this tag: whether to answer 304.
    pub fn is_not_modified(&self, current: &[u8]) -> Result<bool, Status> {
        let matches = |list: &TagList| match list {
            TagList::Any => true,
            TagList::Tags(tags) => tags.iter().any(|tag| tag.bytes == current),
        };
        if self.if_match.as_ref().is_some_and(|list| !matches(list)) {
            let error = "If-Match does not have the current ETag of this key";
            return Err(status::condition_failed(error, []));
        }
        Ok(self.if_none_match.as_ref().is_some_and(matches))
    }

    /// The guard of an operation. The context of a save may come beside a condition, but not beside another context.
    pub async fn for_operation(
        self,
        call: &mut GrpcCall,
        headers: &HeaderMap,
        addressed: &Addressed,
    ) -> Result<WriteGuard, Status> {
        let context = decode_context(text_of(headers, CONTEXT)?)?;
        let guard = self.for_put(call, &HeaderMap::new(), addressed).await?;
        if guard.context.is_empty() {
            return Ok(WriteGuard::new(context, guard.condition));
        }
        if !context.is_empty() && context != guard.context {
            let error = "Rejoin-Context and If-Match differ; send only one of them";
            return Err(status::invalid(Reason::BadCondition, error));
        }
        Ok(guard)
    }

    /// The guard of a put.
    pub async fn for_put(
        self,
        call: &mut GrpcCall,
        headers: &HeaderMap,
        addressed: &Addressed,
    ) -> Result<WriteGuard, Status> {
        let context = self.plain_context(headers)?;
        match (&self.if_match, &self.if_none_match) {
            (None, None) => Ok(WriteGuard::new(context, Condition::Unspecified)),
            (None, Some(TagList::Any)) => Ok(WriteGuard::new(context, Condition::IfAbsent)),
            (None, Some(TagList::Tags(_))) => {
                self.check_none_match(&CurrentVersions::get(call, addressed, self.quorum).await?)?;
                Ok(WriteGuard::new(context, Condition::Unspecified))
            }
            (Some(_), _) => self.matching(call, addressed).await,
        }
    }

    /// The guard of a delete. Unless it is strict, a single tag is only a context: writes that it does not cover survive.
    pub async fn for_delete(
        self,
        call: &mut GrpcCall,
        headers: &HeaderMap,
        addressed: &Addressed,
        is_strict: bool,
    ) -> Result<WriteGuard, Status> {
        let context = self.plain_context(headers)?;
        check_delete_is_not_blind_by_mistake(headers, &context)?;
        match (&self.if_match, &self.if_none_match) {
            (None, None) if !is_strict => Ok(WriteGuard::new(context, Condition::Unspecified)),
            (None, _) if context.is_empty() && is_strict => {
                let error = "a strict delete needs If-Match or Rejoin-Context";
                Err(status::invalid(Reason::BadCondition, error))
            }
            (None, None) => Ok(WriteGuard::new(context, Condition::IfContext)),
            (None, Some(_)) => {
                let current = CurrentVersions::get(call, addressed, self.quorum).await?;
                self.check_none_match(&current)?;
                Ok(if context.is_empty() {
                    WriteGuard::new(current.tag.bytes, Condition::IfContext)
                } else if is_strict {
                    WriteGuard::new(context, Condition::IfContext)
                } else {
                    WriteGuard::new(context, Condition::Unspecified)
                })
            }
            (Some(TagList::Tags(tags)), None)
                if !is_strict
                    && tags.len() == 1
                    && members(headers, header::IF_MATCH).len() == 1 =>
            {
                Ok(WriteGuard::new(
                    tags[0].bytes.clone(),
                    Condition::Unspecified,
                ))
            }
            (Some(_), _) => self.matching(call, addressed).await,
        }
    }

    /// The header `Rejoin-Context`.
    fn plain_context(&self, headers: &HeaderMap) -> Result<Bytes, Status> {
        let context = decode_context(text_of(headers, CONTEXT)?)?;
        let has_rival = self.if_match.is_some() || matches!(self.if_none_match, Some(TagList::Any));
        if has_rival && !context.is_empty() {
            let error = "send only one of Rejoin-Context, If-Match and `If-None-Match: *`";
            return Err(status::invalid(Reason::BadCondition, error));
        }
        Ok(context)
    }

    /// The guard of a write that has `If-Match`.
    async fn matching(
        &self,
        call: &mut GrpcCall,
        addressed: &Addressed,
    ) -> Result<WriteGuard, Status> {
        let Some(TagList::Tags(tags)) = &self.if_match else {
            if self.if_none_match.is_some() {
                self.check_none_match(&CurrentVersions::get(call, addressed, self.quorum).await?)?;
            }
            return Ok(WriteGuard::new(Bytes::new(), Condition::IfPresent));
        };
        if let [tag] = tags.as_slice()
            && self.if_none_match.is_none()
        {
            return Ok(WriteGuard::new(tag.bytes.clone(), Condition::IfContext));
        }
        let current = CurrentVersions::get(call, addressed, self.quorum).await?;
        self.check_none_match(&current)?;
        // A value expires without a write, so its tag goes on covering the key.
        let is_expired = |tag: &EntityTag| tag.names_value() && !current.has_value;
        let covers = |tag: &EntityTag| tag.covers(&current.tag);
        let matching = tags.iter().find(|tag| covers(tag) && !is_expired(tag));
        // A stale tag is left for the coordinator to refuse: it may be a repetition of the write that made it stale.
        let chosen = matching.or_else(|| tags.iter().find(|tag| !covers(tag)));
        let Some(tag) = chosen else {
            return Err(if tags.is_empty() {
                unmet("If-Match has no ETag of this key; send the ETag from a get")
            } else {
                unmet("the value that If-Match names has expired or was deleted")
            });
        };
        Ok(WriteGuard::new(tag.bytes.clone(), Condition::IfContext))
    }

    fn check_none_match(&self, current: &CurrentVersions) -> Result<(), Status> {
        let matches = match &self.if_none_match {
            None => false,
            Some(TagList::Any) => true,
            Some(TagList::Tags(tags)) => tags.iter().any(|tag| tag.covers(&current.tag)),
        };
        if matches && current.has_value {
            return Err(unmet("If-None-Match matches the value of this key"));
        }
        Ok(())
    }
}

impl TagList {
    fn new(headers: &HeaderMap, name: HeaderName, addressed: &Addressed) -> Option<Self> {
        if !headers.contains_key(&name) {
            return None;
        }
        let members = members(headers, name);
        if members == ["*"] {
            return Some(Self::Any);
        }
        let tags = members
            .into_iter()
            .filter_map(|text| EntityTag::parse(text, addressed));
        Some(Self::Tags(tags.collect()))
    }
}

impl WriteGuard {
    fn new(context: Bytes, condition: Condition) -> Self {
        Self { context, condition }
    }
}

impl CurrentVersions {
    async fn get(
        call: &mut GrpcCall,
        addressed: &Addressed,
        quorum: Option<QuorumJson>,
    ) -> Result<Self, Status> {
        let request = proto::GetRequest {
            bucket: addressed.bucket.clone(),
            key: addressed.key.clone(),
            quorum: quorum_number(quorum),
            raw: true,
            ..Default::default()
        };
        let got: proto::GetResponse = call.read_before_write("Kv/Get", request).await?;
        let tag = EntityTag::decode(got.context, addressed);
        Ok(Self {
            tag: tag.ok_or_else(|| status::internal("a get returned no context".to_owned()))?,
            has_value: !got.values.is_empty(),
        })
    }
}

/// The members of a list, which may be spread over several header lines.
fn members(headers: &HeaderMap, name: HeaderName) -> Vec<&str> {
    let lines = headers.get_all(name).into_iter();
    let members = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    members
        .map(str::trim)
        .filter(|member| !member.is_empty())
        .collect()
}

/// A delete without a context removes every value, which is not what the sender of an empty header asks for.
fn check_delete_is_not_blind_by_mistake(headers: &HeaderMap, context: &[u8]) -> Result<(), Status> {
    if context.is_empty()
        && headers.contains_key(CONTEXT)
        && !headers.contains_key(header::IF_MATCH)
    {
        let error = "Rejoin-Context is empty; send the context of a get, or omit the header to delete every value";
        return Err(status::invalid(Reason::BadContext, error));
    }
    if members(headers, header::IF_MATCH) == ["\"\""] {
        let error = "the ETag in If-Match is empty; send the ETag of a get";
        return Err(status::invalid(Reason::BadCondition, error));
    }
    Ok(())
}

fn unmet(why: &str) -> Status {
    status::condition_failed(format!("nothing was changed: {why}"), [])
}
