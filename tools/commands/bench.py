"""`kit.py bench`: measure the kit beside other libraries. The work is in benchmarks/."""

from argparse import Namespace

from benchmarks import bench


def run(arguments: Namespace) -> int:
    return bench.main(
        arguments.parts, arguments.rounds, arguments.quick, arguments.out, arguments.yes
    )
