//! Membership in clusters so large that a node gossips with a few neighbours only.
//!
//! Invariant: every node runs the production code, and every message is encoded and decoded.

mod cluster;
mod costs;
mod limits;

use cluster::{Cluster, Node, ZONES, index, name};
use rejoin_core::bucket::Properties;
use rejoin_core::membership::overlay::neighbours;
use rejoin_core::membership::plan::Wish;
use rejoin_core::metadata::facts::MembershipPolicy;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::BucketName;

/// The time in which news must reach every node.
const SPREAD_MS_MAX: u64 = 15_000;

fn create_bucket(cluster: &mut Cluster, at: usize, bucket: &str) {
    let bucket = BucketName::new(bucket).expect("a good name");
    cluster.edit(
        at,
        Subject::Bucket(bucket),
        Fact::Bucket(Properties::default()),
    );
}

fn has_bucket(node: &Node, bucket: &str) -> bool {
    let bucket = BucketName::new(bucket).expect("a good name");
    node.membership.snapshot().catalog.bucket(&bucket).is_some()
}

fn is_settled_at(node: &Node, version: u64) -> bool {
    let placement = &node.membership.snapshot().placement;
    placement.version() == version && placement.is_settled()
}

fn commit(cluster: &mut Cluster, wish: &Wish) {
    cluster.with(0, |node, now, effects| {
        node.commit(now, wish, None, false, effects)
            .expect("a good plan");
    });
}

fn replacing_cluster() -> Cluster {
    let mut cluster = Cluster::new(40, 64, 1);
    let policy = MembershipPolicy {
        replace_after_ms: Some(20_000),
        auto_join: false,
        ..MembershipPolicy::default()
    };
    cluster.edit(0, Subject::Policy, Fact::Policy(policy));
    cluster.run_for(2_000);
    cluster
}

#[test]
fn idle_node_sends_two_short_messages_a_second_and_only_to_its_neighbours() {
    let mut cluster = Cluster::new(40, 64, 2);
    let before = cluster.network.sent;
    cluster.run_for(10_000);
    let sent = cluster.network.sent;
    assert!(
        (760..=810).contains(&(sent.messages - before.messages)),
        "{sent:?}"
    );
    assert!(sent.bytes - before.bytes <= 800 * 16, "{sent:?}");
    for (own, node) in cluster.nodes.iter().enumerate() {
        let expected = neighbours(cluster.snapshot(own), &name(own));
        assert!(expected.len() <= 8);
        assert_eq!(node.receivers, expected.iter().map(index).collect());
    }
}

#[test]
fn edit_sends_only_its_row_and_its_author_learns_how_many_have_it() {
    let mut cluster = Cluster::new(100, 1024, 1);
    cluster.nodes[7].is_down = true;
    let before = cluster.network.sent.bytes;
    create_bucket(&mut cluster, 0, "carts");
    cluster.run_until(2_000, |node| {
        node.membership.agreeing() == 99 && has_bucket(node, "carts")
    });
    let each = (cluster.network.sent.bytes - before) as usize / 100;
    assert!(
        each < cluster.snapshot(0).catalog.size_bytes() / 10,
        "{each} bytes"
    );
}

#[test]
fn placement_is_not_agreed_while_one_node_lacks_it() {
    let mut cluster = Cluster::new(40, 64, 1);
    cluster.nodes[7].side = true;
    commit(&mut cluster, &Wish::Leave([name(9)].into()));
    cluster.run_for(20_000);
    cluster.run_until(0, |node| {
        node.side || !node.membership.snapshot().placement.is_agreed()
    });
    cluster.nodes[7].side = false;
    cluster.run_until(SPREAD_MS_MAX, |node| {
        is_settled_at(node, 2) && node.membership.snapshot().placement.is_agreed()
    });
}

#[test]
fn changes_and_their_cancellation_end_although_a_fifth_of_the_messages_is_lost() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(40, 64, seed);
        cluster.network.loss = 0.2;
        commit(&mut cluster, &Wish::Leave([name(9)].into()));
        cluster.run_for(100 * seed);
        commit(&mut cluster, &Wish::Cancel);
        cluster.run_until(6_000, |node| {
            node.membership.snapshot().placement.version() == 3
        });
        cluster.run_until(60_000, |node| {
            is_settled_at(node, 3) && node.membership.agreeing() == 40
        });
    }
}

#[test]
fn both_sides_of_a_long_cut_spread_their_news_and_converge_afterwards() {
    let mut cluster = Cluster::new(90, 64, 1);
    cluster
        .nodes
        .iter_mut()
        .step_by(ZONES)
        .for_each(|node| node.side = true);
    cluster.run_for(40_000);
    create_bucket(&mut cluster, 0, "inside");
    create_bucket(&mut cluster, 1, "outside");
    cluster.run_until(SPREAD_MS_MAX, |node| {
        has_bucket(node, if node.side { "inside" } else { "outside" })
    });
    cluster.nodes.iter_mut().for_each(|node| node.side = false);
    cluster.run_until(SPREAD_MS_MAX, |node| {
        has_bucket(node, "inside") && has_bucket(node, "outside")
    });
    cluster.run_for(SPREAD_MS_MAX);
    let now = cluster.network.now();
    cluster.run_until(0, |node| node.membership.suspected(now).is_empty());
}

#[test]
fn node_whose_neighbours_are_all_down_still_hears_news() {
    let mut cluster = Cluster::new(40, 64, 1);
    for node in neighbours(cluster.snapshot(0), &name(0)) {
        cluster.nodes[index(&node)].is_down = true;
    }
    let author = cluster
        .nodes
        .iter()
        .rposition(|node| !node.is_down)
        .expect("most are up");
    create_bucket(&mut cluster, author, "carts");
    cluster.run_until(SPREAD_MS_MAX, |node| has_bucket(node, "carts"));
}

#[test]
fn dead_first_member_is_removed_after_the_window() {
    let mut cluster = replacing_cluster();
    cluster.nodes[0].is_down = true;
    cluster.run_with_shards(20);
    assert_eq!(cluster.snapshot(1).placement.version(), 1);
    cluster.run_with_shards(30);
    cluster.run_until(0, |node| is_settled_at(node, 2));
    assert_eq!(cluster.snapshot(1).placement.members()[0].id, name(1));
}

#[test]
fn standby_of_the_same_zone_replaces_a_dead_member() {
    let mut cluster = replacing_cluster();
    cluster.add_newcomer();
    cluster.add_newcomer();
    cluster.nodes[5].is_down = true;
    cluster.run_with_shards(50);
    let change = cluster.snapshot(0).catalog.change().expect("a cluster");
    assert_eq!(change.log[0].what, "replace node-0005 by node-0041");
}

#[test]
fn member_is_not_removed_on_the_word_of_its_neighbours() {
    let mut cluster = replacing_cluster();
    // Half of the nodes, with all neighbours of the last one. Neither side has a majority.
    for node in neighbours(cluster.snapshot(0), &name(39)) {
        cluster.nodes[index(&node)].side = true;
    }
    let missing = 19 - cluster.nodes.iter().filter(|node| node.side).count();
    cluster
        .nodes
        .iter_mut()
        .filter(|node| !node.side)
        .take(missing)
        .for_each(|node| node.side = true);
    cluster
        .nodes
        .iter_mut()
        .filter(|node| !node.side)
        .take(2)
        .for_each(|node| node.is_down = true);
    cluster.run_with_shards(60);
    assert!(
        cluster.nodes[0]
            .membership
            .suspected(cluster.network.now())
            .contains_key(&name(39))
    );
    cluster.nodes.iter_mut().for_each(|node| node.side = false);
    cluster.run_with_shards(30);
    let members = cluster.snapshot(0).placement.members();
    assert_eq!(
        members
            .iter()
            .filter(|member| !cluster.nodes[index(&member.id)].is_down)
            .count(),
        38
    );
}

#[test]
fn zone_leaves_in_one_change_and_only_its_silent_nodes_are_given_up() {
    let mut cluster = Cluster::new(36, 64, 1);
    commit(
        &mut cluster,
        &Wish::Leave((2..36).step_by(ZONES).map(name).collect()),
    );
    cluster.run_until(SPREAD_MS_MAX, |node| is_settled_at(node, 2));
    cluster.nodes[2].is_down = true;
    cluster.run_with_shards(45);
    assert!(cluster.snapshot(0).placement.has_departed(&name(2)));
    assert_eq!(cluster.snapshot(0).catalog.draining_nodes().len(), 11);
    for leaver in (5..36).step_by(ZONES) {
        cluster.with(leaver, |node, now, effects| node.on_empty(now, effects));
    }
    cluster.run_until(SPREAD_MS_MAX, |node| {
        node.membership.snapshot().placement.is_complete()
    });
}

#[test]
fn dead_zone_is_removed_in_one_change() {
    let mut cluster = Cluster::new(36, 64, 1);
    cluster
        .nodes
        .iter_mut()
        .skip(2)
        .step_by(ZONES)
        .for_each(|node| node.is_down = true);
    let wish = Wish::Remove((2..36).step_by(ZONES).map(name).collect());
    cluster.with(0, |node, now, effects| {
        node.propose(now, &wish, None, false, effects)
            .expect("a good plan");
    });
    cluster.run_until(SPREAD_MS_MAX, |node| is_settled_at(node, 2));
    assert!(cluster.snapshot(0).placement.may_reap());
    assert_eq!(cluster.snapshot(0).catalog.departed_nodes().len(), 12);
}

#[test]
fn hundred_nodes_that_start_over_half_a_minute_join_in_one_change() {
    let mut cluster = Cluster::new(3, 128, 1);
    for _ in 0..100 {
        cluster.add_newcomer();
        cluster.run_for(300);
    }
    cluster.run_until(60_000, |node| is_settled_at(node, 2));
    assert_eq!(cluster.snapshot(0).placement.members().len(), 103);
}
