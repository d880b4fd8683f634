"""Turns results.tsv into the comparison's tables in the manual, and into the README's chart.

With --check, it changes nothing, and fails if either is outdated.
"""

import csv
import statistics
import sys
from collections import defaultdict
from collections.abc import Iterator
from html import escape
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/reference/benchmarks.md"
CHART = TOP / "docs/images/comparison.svg"
BEGIN = "<!-- Generated from ops/compare/results.tsv. To update it, run: python3 ops/compare/report.py -->\n"
END = "<!-- End of the generated part. -->\n"

DISKS = {"hdd": "hard disks", "ssd": "SSDs"}
INTERFACES = {"mount": "through a mount", "s3": "through S3"}
# The chart has room for only some workloads. These labels shorten their names.
HEADLINES = {
    "write 512 MiB": "write 512 MiB",
    "read 512 MiB": "read 512 MiB",
    "write and fsync 1,000 files of 4 KiB, 16 at a time": "fsync 1,000 × 4 KiB",
    "tar -x of 1,000 source files": "tar -x, 1,000 files",
    "ls -lR": "ls -lR",
    "grep -r": "grep -r",
    "rm -r of both trees": "rm -r, 2,000 files",
    "PUT 512 MiB": "PUT 512 MiB",
    "GET 512 MiB": "GET 512 MiB",
    "PUT 1,000 objects of 4 KiB, 32 at a time": "PUT 1,000 × 4 KiB",
    "GET them": "GET 1,000 × 4 KiB",
}
COLOURS = {"Gabion": "#bc4c00", "Gabion with write-back": "#f0a15e"}
PEER_COLOUR = "#9aa4af"

# The seconds of each round, by workload and then by system.
Workloads = dict[str, dict[str, list[float]]]
# The workloads, by interface and kind of disk.
Results = dict[tuple[str, str], Workloads]


def read_results() -> Results:
    results: Results = defaultdict(lambda: defaultdict(lambda: defaultdict(list)))
    with (TOP / "ops/compare/results.tsv").open(encoding="utf-8", newline="") as file:
        for disk, interface, system, workload, seconds in csv.reader(file, delimiter="\t"):
            results[interface, disk][workload][system].append(float(seconds))
    return results


def medians(systems: dict[str, list[float]]) -> dict[str, float]:
    """Returns each system's median with two significant digits, because the rounds agree on no more."""
    return {system: float(f"{statistics.median(rounds):.2g}") for system, rounds in systems.items()}


def digits(seconds: float) -> str:
    return f"{seconds:#.2g}" if seconds < 10 else f"{seconds:.0f}"


def table(title: str, workloads: Workloads) -> str:
    systems = list(next(iter(workloads.values())))
    rows = [[title, *systems], ["---"] * (1 + len(systems))]
    for workload, rounds in workloads.items():
        times = medians(rounds).values()
        rows.append([workload, *(f"**{digits(time)}**" if time == min(times) else digits(time) for time in times)])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def tables(results: Results) -> str:
    parts = [
        table(f"{through}, on {disks}", results[interface, disk])
        for interface, through in INTERFACES.items()
        for disk, disks in DISKS.items()
    ]
    cells = [rounds for workloads in results.values() for row in workloads.values() for rounds in row.values()]
    spreads = [max(rounds) / min(rounds) for rounds in cells]
    parts.append(
        f"A figure's slowest round typically took {statistics.median(spreads):.1f} times as long as its fastest, "
        f"and at worst {max(spreads):.1f} times.\n"
    )
    return "\n" + "\n".join(parts) + "\n"


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{attributes}>{escape(content)}</text>'


BOLD = ' font-weight="700"'
BAR_PITCH, BAR_LENGTH = 14, 190
PANELS = {"hdd": 300, "ssd": 545}


def bars(results: Results, interface: str, workload: str, top: int) -> Iterator[str]:
    """Draws one workload. Both kinds of disk share its scale."""
    times = {disk: medians(results[interface, disk][workload]) for disk in DISKS}
    longest = max(max(panel.values()) for panel in times.values())
    yield f'<path d="M16 {top - 4}H784" stroke="#d8dee4"/>'
    yield text(16, top + 11, HEADLINES[workload], ' font-size="13"')
    for row, system in enumerate(times["hdd"]):
        y = top + row * BAR_PITCH
        yield text(PANELS["hdd"] - 8, y + 10, system, ' text-anchor="end"')
        for disk, x in PANELS.items():
            time, colour = times[disk][system], COLOURS.get(system, PEER_COLOUR)
            length = max(1, BAR_LENGTH * time / longest)
            yield f'<rect x="{x}" y="{y + 1}" width="{length:.0f}" height="11" fill="{colour}"/>'
            yield text(x + length + 5, y + 10, f"{digits(time)} s", BOLD if time == min(times[disk].values()) else "")


def chart(results: Results) -> str:
    title = "Seconds for each workload. Shorter is better, and the best time is bold."
    shapes, y = [text(16, 24, title, ' font-size="13"')], 30
    for interface, through in INTERFACES.items():
        y += 22
        heading = f'{BOLD} font-size="13"'
        shapes += [text(16, y, through, heading), *(text(PANELS[d], y, f"on {DISKS[d]}", heading) for d in DISKS)]
        y += 12
        for workload, systems in results[interface, "hdd"].items():
            if workload in HEADLINES:
                shapes += bars(results, interface, workload, y)
                y += len(systems) * BAR_PITCH + 8
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 {y + 4}" font-family="system-ui, sans-serif" font-size="11" fill="#1f2328">',
        f"<title>{title}</title>",
        f'<rect width="800" height="{y + 4}" rx="8" fill="#ffffff"/>',
        *shapes,
        "</svg>",
    ]
    return "\n".join(lines) + "\n"


def main(arguments: list[str]) -> None:
    if arguments not in ([], ["--check"]):
        sys.exit("usage: report.py [--check]")
    results = read_results()
    before, rest = PAGE.read_text(encoding="utf-8").split(BEGIN)
    page = before + BEGIN + tables(results) + END + rest.split(END)[1]
    for path, content in ((PAGE, page), (CHART, chart(results))):
        if not arguments:
            path.write_text(content, encoding="utf-8")
        elif path.read_text(encoding="utf-8") != content:
            sys.exit(f"{path.relative_to(TOP)} is outdated; to update it, run: python3 ops/compare/report.py")


if __name__ == "__main__":
    main(sys.argv[1:])
