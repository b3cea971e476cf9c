"""Operations on typed buckets while their nodes restart.

Invariant: an acknowledged operation counts exactly once, and in an exact bucket so does one that is sent many times.
"""

import json

from nodes import UNKNOWN_OUTCOME, Node, require, until


class TypedLoad:
    def __init__(self, node: Node) -> None:
        for bucket in ("visits --type counter", "votes --type counter --exact", "seen --type set"):
            node.lines(f"bucket create {bucket} --collection-separator / --resolver-limit wall=2s")
        self.rounds = 0
        self.visits = 0
        self.unknown_visits = 0
        self.seen: set[int] = set()

    def write(self, node: Node, other: Node) -> None:
        """One round. Either node may be down."""
        self.rounds += 1
        status = node.run('apply visits all/1 {"increment":1}').returncode
        self.visits += status == 0
        self.unknown_visits += status == UNKNOWN_OUTCOME
        if node.run(f'apply seen all/1 {{"add":[{self.rounds}]}}').returncode == 0:
            self.seen.add(self.rounds)
        until("a vote is taken", lambda: 0 in [each.run(vote(self.rounds)).returncode for each in (node, other)])

    def check(self, node: Node) -> None:
        def view(bucket: str) -> bytes:
            return node.http(f"{bucket}/keys/all/1?r=3")

        require(self.visits and self.seen, "no operation was acknowledged")
        visits = int(view("visits"))
        require(
            0 <= visits - self.visits <= self.unknown_visits,
            f"{self.visits} acknowledged and {self.unknown_visits} unknown increments count {visits}",
        )
        lost = self.seen - set(json.loads(view("seen")))
        require(not lost, f"added to the set, and lost: {lost}")
        require(int(view("votes")) == self.rounds, f"{self.rounds} votes count {view('votes')!r}")
        # The old release took this one, and the key no longer has its receipt.
        node.lines(vote(1))
        require(int(view("votes")) == self.rounds, "a retry after the upgrade counts again")
        print(f"{self.rounds} exact votes, {self.visits} increments and {len(self.seen)} set members count once")


def vote(number: int) -> str:
    return f'apply votes all/1 {{"increment":1}} --request-id vote-{number}'
