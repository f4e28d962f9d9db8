# Runs one of Fieldmark's own scripts on a stranger's model, behind the filter that models have: no execve, no sockets, no
# forks. The script works in the one folder that it may write to, and what it says goes to standard error.

import json
import os
import runpy
import sys

EXIT_ISOLATION = 3


def main(settings):
    if settings["isolated"]:
        try:
            confine(bytes.fromhex(settings["filter"]), settings["calls"], ["execve", "socket", "fork"])
        except NotConfined as error:
            print(f"isolation layer seccomp-without-execve is not enforced: {error}", file=sys.stderr)
            return EXIT_ISOLATION
    sys.stdout = sys.stderr
    os.chdir(settings["work"])
    sys.path.extend([os.path.dirname(settings["entry"]), settings["environment"], *settings["import_paths"]])
    runpy.run_path(settings["entry"], run_name="__main__")
    return 0


__fieldmark__ = json.loads(sys.argv.pop(1))
sys.exit(main(__fieldmark__))
