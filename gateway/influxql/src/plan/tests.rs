//! Plans, with the answers of InfluxDB 1.6.7.
