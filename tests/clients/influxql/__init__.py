"""Tests of InfluxQL on `/query`. Debian's InfluxDB 1.6 gives the expected answers."""
