//! The mnode and vnodes of one data directory, alone or as a node of a cluster.
