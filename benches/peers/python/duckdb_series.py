"""DuckDB's equivalents of the queries in `src/workload/series/queries.rs`.

Where there is a choice, these are the forms that DuckDB runs fastest. Interpolation expands each pair of adjacent rows,
which is faster than an ASOF JOIN with a generated grid.
"""


def queries(table: str, other: str, period_ms: int, by_device: bool) -> dict[str, str]:
    """The five queries over `table`, by their names."""
    window = f"WINDOW w AS ({'PARTITION BY device' if by_device else ''} ORDER BY ts)"
    same_device = "a.device = b.device AND " if by_device else ""

    def windows(begins: str, per_window: str = "", total: str = "") -> str:
        return f"""
            WITH marked AS (SELECT *, CASE WHEN {begins} THEN 1 END AS begins FROM {table} {window}),
            numbered AS (SELECT *, count(begins) OVER (w ROWS UNBOUNDED PRECEDING) AS number FROM marked {window}),
            windows AS (
                SELECT epoch_ms(max(ts)) - epoch_ms(min(ts)) AS span, count(*) AS n, avg(reading) AS mean
                    {per_window}
                FROM numbered GROUP BY {"device, number" if by_device else "number"})
            SELECT count(*), max(n), sum(mean), sum(span) / 1000 {total} FROM windows"""

    of_operator = {
        "session": windows(f"epoch_ms(ts) - epoch_ms(lag(ts) OVER w) > {6 * period_ms}"),
        "state": windows("state <> lag(state) OVER w", ", max(state) AS state", ", sum(state)::BIGINT"),
        "diff": f"""
            SELECT count(step), sum(abs(step)) FROM (
                SELECT reading - lag(reading) OVER w AS step FROM {table} WHERE reading IS NOT NULL {window})""",
        "interp": f"""
            WITH segments AS (
                SELECT epoch_ms(ts) - epoch_ms($begin::TIMESTAMP) AS ms, reading,
                    epoch_ms(lead(ts) OVER w) - epoch_ms($begin::TIMESTAMP) AS next_ms,
                    lead(reading) OVER w AS next_reading
                FROM {table} WHERE reading IS NOT NULL {window}),
            points AS (
                SELECT *, unnest(range(
                    (ms + {period_ms - 1}) // {period_ms} * {period_ms},
                    least(coalesce(next_ms, ms + 1), epoch_ms($end::TIMESTAMP) - epoch_ms($begin::TIMESTAMP) + 1),
                    {period_ms})) AS point
                FROM segments)
            SELECT count(*), sum(reading + coalesce((next_reading - reading) * (point - ms) / (next_ms - ms), 0))
            FROM points""",
        "asof": f"""
            SELECT count(b.reading), sum(abs(a.reading - b.reading))
            FROM {table} a ASOF LEFT JOIN {other} b ON {same_device}a.ts >= b.ts""",
    }
    return {f"{operator}_of_{table}": sql for operator, sql in of_operator.items()}


SERIES = {
    **queries("sensors", "probes", 10_000, by_device=True),
    **queries("turbine", "generator", 100, by_device=False),
    "increase_of_counters": """
        WITH pairs AS (
            SELECT device, ts, reading, lag(reading) OVER (PARTITION BY device ORDER BY ts) AS previous
            FROM counters WHERE reading IS NOT NULL),
        hours AS (
            SELECT sum(CASE WHEN reading < previous THEN reading ELSE reading - previous END) AS energy
            FROM pairs GROUP BY device, date_trunc('hour', ts))
        SELECT count(energy), sum(energy), sum(energy * energy) FROM hours""",
}
