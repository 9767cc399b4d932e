"""Three dnodes and a separate executor, which start with the old release."""

import signal

from nodes import NEW, OLD, UNAVAILABLE, Dnode, Executor
from proxy import Network
from waiting import eventually, note, wait_until

NODES = 3
ELECTIONS_MAX = 30
# Under load, some records are always in flight.
LAG_MAX = 20


def settled(check):
    """Repeats `check` until it passes, also after failed requests."""
    return eventually(check, (AssertionError, *UNAVAILABLE))


def start_at_level_11(node):
    """The first node keeps that level if it cannot replace FORMAT at its start. Nodes that join take it too."""
    obstacle = node.data / "FORMAT.tmp"
    obstacle.mkdir(parents=True)
    (node.data / "FORMAT").write_text("tidemark data format 11\n")
    node.start(OLD)
    obstacle.rmdir()


class Cluster:
    def __init__(self, directory, stack, has_proxies, at_level_11):
        self.directory, self.stack = directory, stack
        self.network = Network(stack) if has_proxies else None
        self.cold = directory / "cold"
        self.cold.mkdir()
        self.nodes = []
        for number in range(1, NODES + 1):
            node = self.new_node(f"dnode{number}")
            if at_level_11 and number == 1:
                start_at_level_11(node)
            else:
                node.start(OLD)
            node.id = next(row["id"] for row in node.sql("SHOW DNODES") if row["endpoint"] == node.endpoint)
            self.nodes.append(node)
        for node in self.nodes:
            node.seeds = [other.endpoint for other in self.others(node)]
        self.await_healthy()
        # Partitions go to executors in the order of their names, so this name makes sure that it gets some.
        self.executor = self.new_executor("0-executor")
        self.executor.start(OLD)

    def new_node(self, name):
        """A dnode that will join when it starts."""
        node = Dnode(self.directory, self.stack, name)
        node.seeds = [other.endpoint for other in self.nodes]
        node.variables = {"TIDEMARK_TIERING_URL": str(self.cold), "TIDEMARK_TIERING_FILE_BYTES_MIN": "1"}
        if self.network:
            node.endpoint = self.network.add_proxy(node)
        return node

    def new_executor(self, name):
        return Executor(self.directory, self.stack, name, [node.endpoint for node in self.nodes])

    def others(self, *nodes):
        return [node for node in self.nodes if node not in nodes]

    def running(self, release):
        return [node for node in self.nodes if node.release is release]

    def by_id(self, dnode_id):
        return next(node for node in self.nodes if node.id == dnode_id)

    def sql(self, statement):
        return next(node for node in self.nodes if node.is_up).sql(statement)

    def mnode_leader(self):
        """The leader on which all running nodes agree."""

        def agreed():
            views = [node.sql("SHOW MNODES") for node in self.nodes if node.is_up]
            leaders = [[row["id"] for row in rows if row["role"] == "leader"] for rows in views]
            assert len(leaders[0]) == 1 and all(view == leaders[0] for view in leaders)
            assert self.by_id(leaders[0][0]).is_up
            return self.by_id(leaders[0][0])

        return settled(agreed)

    def vgroup_leaders(self, database):
        """The leader of each vgroup that has not been split."""

        def leaders():
            live = [row["vgroup_id"] for row in self.sql(f"SHOW {database}.VGROUPS") if row["state"] != "retired"]
            led = {row["vgroup_id"]: row["dnode_id"] for row in self.sql("SHOW VNODES") if row["status"] == "leader"}
            assert set(live) <= set(led)
            return {vgroup: self.by_id(led[vgroup]) for vgroup in live}

        return settled(leaders)

    def spread_leaders(self, database):
        """Makes every node lead a vgroup of `database`, and returns the leaders."""

        def spread():
            self.sql(f"BALANCE VGROUP LEADER DATABASE {database}")
            leaders = self.vgroup_leaders(database)
            assert set(leaders.values()) == set(self.nodes)
            return leaders

        return settled(spread)

    def await_healthy(self):
        """The checks that the guide asks for between two nodes."""

        def check():
            for node in self.nodes:
                node.request("/ready")
                assert {row["status"] for row in node.sql("SHOW DNODES")} == {"ready"}
                assert sorted(row["role"] for row in node.sql("SHOW MNODES")) == ["follower", "follower", "leader"]
            for row in self.sql("SHOW VNODES"):
                assert row["status"] in ("leader", "follower") and row["restored"], row
                assert row["lag"] is not None and row["lag"] <= LAG_MAX, row

        settled(check)

    def restart(self, server, release):
        server.stop()
        server.start(release)
        self.await_healthy()

    def upgrade(self):
        for server in [*self.nodes, self.executor]:
            self.restart(server, NEW)

    def elect_mnode_leader(self, release):
        """No statement moves this leadership, so it pauses leaders until a node of `release` wins.

        Nodes campaign in a fixed order, in which the first and the last succeed each other. One must run `release`.
        """
        for _ in range(ELECTIONS_MAX):
            leader = self.mnode_leader()
            if leader.release is release:
                return
            note(f"pausing {leader}, which leads the mnode")
            leader.is_up = False
            leader.process.send_signal(signal.SIGSTOP)
            self.mnode_leader()
            leader.process.send_signal(signal.SIGCONT)
            leader.is_up = True
            self.await_healthy()
        raise AssertionError(f"the {release} release has won none of {ELECTIONS_MAX} elections")

    def formats(self):
        return [node.format() for node in self.nodes]

    def await_level(self, level):
        """Every running node must report it."""
        for node in self.nodes:
            if node.is_up:
                wait_until(f"{node} has level {level}", lambda n=node: n.sql("SHOW CLUSTER")[0]["level"] == level)
                wait_until(f"{node} exports it", lambda n=node: n.metric("tidemark_cluster_level") == level)

    def check_databases(self):
        """Compares the replicas of every database, including the server's own."""
        for database in sorted({row["db_name"] for row in self.sql("SHOW VNODES")}):

            def checked(database=database):
                rows = self.sql(f"CHECK DATABASE `{database}`")
                assert rows and not [row for row in rows if row["status"] == "unchecked"]
                return rows

            # Only `unchecked` is retried: a difference must not get the time to disappear.
            assert not [row for row in settled(checked) if row["status"] != "ok"], database
