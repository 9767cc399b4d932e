"""The dialect's windows and time-series functions as plain loops over the rows of one timeline.

A row is a dict, and a window is (start, end, rows).
"""

from itertools import accumulate, pairwise


def values(rows, column):
    return [row[column] for row in rows if row[column] is not None]


def points(rows, column):
    return [(row["ts"], row[column]) for row in rows if row[column] is not None]


def spanning(rows):
    return rows[0]["ts"], rows[-1]["ts"], rows


def interval_windows(rows, length, step, offset):
    starts = set()
    for row in rows:
        last = (row["ts"] - offset) // step * step + offset
        starts.update(range(last, row["ts"] - length, -step))
    return [(at, at + length, [row for row in rows if at <= row["ts"] < at + length]) for at in sorted(starts)]


def session_windows(rows, gap):
    runs = []
    for row in rows:
        if not runs or row["ts"] - runs[-1][-1]["ts"] > gap:
            runs.append([])
        runs[-1].append(row)
    return [spanning(run) for run in runs]


def state_windows(rows, column, extend):
    # The first and last index of each run of one state.
    runs = []
    for at, row in enumerate(rows):
        if row[column] is not None and runs and rows[runs[-1][1]][column] == row[column]:
            runs[-1][1] = at
        elif row[column] is not None:
            runs.append([at, at])
    windows = []
    for number, (first, last) in enumerate(runs):
        is_first, is_last = number == 0, number == len(runs) - 1
        start = rows[0 if is_first else first]["ts"]
        end = rows[-1 if is_last else last]["ts"]
        if extend == 1 and not is_last:
            end = rows[runs[number + 1][0]]["ts"] - 1
        if extend == 2 and not is_first:
            start = rows[runs[number - 1][1]]["ts"] + 1
        windows.append((start, end, [row for row in rows if start <= row["ts"] <= end]))
    return windows


def event_windows(rows, opens, closes):
    windows, run = [], []
    for row in rows:
        if run or opens(row):
            run.append(row)
            if closes(row):
                windows.append(spanning(run))
                run = []
    return windows


def count_windows(rows, size, step):
    return [spanning(rows[first : first + size]) for first in range(0, len(rows), step)]


def on_line(before, after, time):
    return before[1] + (after[1] - before[1]) * (time - before[0]) / (after[0] - before[0])


def neighbor(known, time, mode):
    """The point that PREV, NEXT or NEAR takes from `known`, or None."""
    before = [point for point in known if point[0] <= time][-1:]
    after = [point for point in known if point[0] >= time][:1]
    candidates = {"PREV": before, "NEXT": after, "NEAR": before + after}[mode]
    return min(candidates, key=lambda point: abs(point[0] - time), default=None)


def fill(found, starts, mode, constant):
    """`found` maps the start of each window with rows to its aggregate."""
    known = [(start, value) for start, value in found.items() if value is not None]
    for start in starts:
        value = found.get(start)
        if value is None and mode == "VALUE":
            value = constant
        elif value is None and mode in ("PREV", "NEXT", "NEAR"):
            value = (neighbor(known, start, mode) or (None, None))[1]
        elif start not in found and mode == "LINEAR":
            before, after = (neighbor(list(found.items()), start, side) for side in ("PREV", "NEXT"))
            value = on_line(before, after, start) if before in known and after in known else None
        yield start, value


def interp(samples, times, mode, constant):
    """Yields the time, whether it is filled, and the value."""
    exact = dict(samples)
    for time in times if samples else []:
        before, after = neighbor(samples, time, "PREV"), neighbor(samples, time, "NEXT")
        if time in exact:
            yield time, False, exact[time]
        elif mode in ("NULL", "VALUE"):
            yield time, True, constant if mode == "VALUE" else None
        elif mode == "LINEAR" and before and after:
            yield time, True, None if None in (before[1], after[1]) else on_line(before, after, time)
        elif mode in ("PREV", "NEXT", "NEAR") and (point := neighbor(samples, time, mode)):
            yield time, True, point[1]


def diff(rows, column, option):
    previous = None
    for row in rows:
        value = row[column]
        if previous is not None or value is None:
            change = None if value is None else value - previous
            if option in (1, 3) and change is not None and change < 0:
                change = None
            if (change is not None or option < 2) and row is not rows[0]:
                yield row["ts"], change
        elif row is not rows[0] and option < 2:
            yield row["ts"], None
        previous = previous if value is None else value


def derivative(rows, column, unit, ignore_negative):
    slopes = [(b[0], (b[1] - a[1]) * unit / (b[0] - a[0])) for a, b in pairwise(points(rows, column))]
    return [slope for slope in slopes if slope[1] >= 0 or not ignore_negative]


def csum(rows, column):
    return zip([time for time, _ in points(rows, column)], accumulate(values(rows, column)), strict=True)


def mavg(rows, column, size):
    known = points(rows, column)
    for end in range(size, len(known) + 1):
        yield known[end - 1][0], sum(value for _, value in known[end - size : end]) / size


def states(rows, column, holds):
    """Yields the time, STATECOUNT and STATEDURATION."""
    run = []
    for row in rows:
        if row[column] is None:
            yield row["ts"], None, None
        elif holds(row[column]):
            run.append(row["ts"])
            yield row["ts"], len(run), run[-1] - run[0]
        else:
            run = []
            yield row["ts"], -1, -1


def shifted(rows, column, distance):
    """Yields the time, LAG, LEAD and FILL_FORWARD."""
    for at, row in enumerate(rows):
        lag, lead = (rows[to][column] if 0 <= to < len(rows) else None for to in (at - distance, at + distance))
        yield row["ts"], lag, lead, [None, *values(rows[: at + 1], column)][-1]


def unique(rows, column):
    return [(time, value) for value, time in {row[column]: row["ts"] for row in reversed(rows)}.items()]


def twa(rows, column):
    known = points(rows, column)
    if len(known) < 2:
        return known[0][1] if known else None
    return sum((a[1] + b[1]) / 2 * (b[0] - a[0]) for a, b in pairwise(known)) / (known[-1][0] - known[0][0])


def irate(rows, column):
    known = points(rows, column)
    if len(known) < 2:
        return 0
    (earlier, before), (later, after) = known[-2:]
    return (after - before if after >= before else after) * 1000 / (later - earlier)


def asof(time, others, operator, limit):
    """The nearest rows for which `time operator row.ts` holds."""
    signs = {">": [1], ">=": [0, 1], "=": [0], "<=": [-1, 0], "<": [-1]}[operator]
    matches = [row for row in others if (time > row["ts"]) - (time < row["ts"]) in signs]
    return matches[-limit:] if ">" in operator else matches[:limit]
