"""Tests of InfluxQL on `/query`. Debian's InfluxDB 1.6, the judge, gives the expected answers.

`influxd` starts the judge, and `endpoint` talks to either server. `dataset` makes the points of a seed. `clauses` has
the parts of a query, and `queries` combines them. `compare` compares two answers. `run` does all that for a range of
seeds, also from the command line. `sequences` makes statements and writes that change a database, and `run_sequences`
runs them.
"""
