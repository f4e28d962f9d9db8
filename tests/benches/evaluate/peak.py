"""Prints the peak memory of `fieldmark evaluate` in MB: on the table of `make.py`, and on ten times as many rows.

python peak.py FOLDER FIELDMARK DATA_FOLDER

The peak is the resident memory of the largest process: the command, or one that it has waited for.
"""

import json
import os
import pathlib
import sys

REPEATS = 10


def repeat(source: pathlib.Path, target: pathlib.Path) -> None:
    """Writes the rows of a table several times, each with a new id."""
    count = 0
    with target.open("w") as out:
        for turn in range(REPEATS):
            with source.open() as lines:
                header = next(lines)
                out.write(header if turn == 0 else "")
                for line in lines:
                    out.write(f"{count},{line.partition(',')[2]}")
                    count += 1


def peak(command: list[str]) -> float:
    """Runs a command without showing its standard output."""
    quiet = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]
    _, status, usage = os.wait4(os.posix_spawn(command[0], command, os.environ, file_actions=quiet), 0)
    if status != 0:
        sys.exit(f"{' '.join(command)} exited with {os.waitstatus_to_exitcode(status)}")
    return usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024) / 1e6


def main(folder: pathlib.Path, program: str, data: str) -> None:
    tables = [folder / "table.csv", folder / "repeated.csv"]
    repeat(*tables)
    command = [program, "evaluate", str(folder / "table"), "--home", data, "--json", "--dataset"]
    print(json.dumps([peak([*command, str(table)]) for table in tables]))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3])
