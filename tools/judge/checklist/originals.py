"""Recognize a script that came with the kit. A student's kit may be older than the teacher's."""

from functools import cache
from pathlib import Path

from terminal.config import ROOT
from tools.judge.checklist.projects import SCRIPTS
from tools.judge.gradebook import jobs

SOLUTION = ROOT / jobs.SOLVED_PROJECT
ORIGINALS = {"del kit": ROOT, "de la solución": SOLUTION}
# The hash_source() of the seven scripts in the releases up to 14.0
RELEASED_DIGESTS = {
    ROOT: """
    03242437ad39862f 044adbd60b92b6d3 067e02ce2b73176b 07ec54f6c7a971a7 0af92e0c87807d0c
    1080e2f3b531d646 14c1c3316d4db9c9 16c0bc6e2f354693 199c9b68ab2988e9 1dad6f49a9457be8
    1e6505f499ee1d7f 21223f724cc0690f 2456dee506334364 2677b44fae3bfd8e 28984227660f8d29
    29f71884a6fa1bdd 2b5d732aa2ee4576 2cbfaccea9d7598f 2d1695effda2e361 2f9c12a76d5abfd5
    38611047fca50e19 3c0d70dc3ef6253c 4074a870f55925a9 408f46cb7a1d517a 4200f4e3c94a991b
    42a44a5d1c615def 45ced3f6d720d584 485467c87b49eb61 49fea446ad5138ec 4a410f1f0519672f
    4c602dbb99164796 4db3c4b9e7bd5fd7 4ecbe4e77285ba00 501fd000ebc1b08c 51401efd91331773
    56bfcc878c99eeec 58c9571b24559cc6 6348b87fbe9337ab 635c4e3991ab5025 637da46f70cd6301
    69a3194844a3f960 69d0218f0e78beac 6addadbe0f9ff26a 72c7862320598e52 75a19c2803403f36
    84cdfd3f5804832c 8c1fe26185f9e942 9679ab85eabc72ad 99d91d1df78402d7 9ce870e65a4dfe38
    9db3251ed8c26d49 a189f7b75a604e6a a71732c7ab379512 ac9d814884a2a553 b389f732da6c683a
    b3d535a10dc7fd60 b5e3be3258c8b7db b64396c4b77a566e b8ebff8cb0259ee2 be72855e1e05b1bb
    c209c48efbafd1d2 c3929e1beaebac2a c6abd7a1855f7ce5 c974ef93c0f2f020 ccd8456a09631ca1
    ce8fbe4f663b5a4e d156bcaf0f5422cf d272127cda2b64a4 d589b813e8913db1 d9abc889ef09a853
    dc09707f3ace3540 dc624cefbb084111 de5efa81773a1170 e56cff614732ce70 ecdc020774bf1f32
    ef4c4558de23cbc4 f00605c0d6473c11 f1238db58ba0e875 f4a4f09caa13ce11 f716ea0bec124730
    fc32642cc70d8ecc fc926bbf9a58487b
    """,
    SOLUTION: """
    2678352df6d12200 3d332b99374e5cf2 5a51e86f89966b4e 6b5b75ca680d16fc 9414b3df64e24dfe
    e8c1f72f504ed9f6 ea44ca95a95abfa3
    """,
}
# The same for each later release. tests/released/record.py writes this.
DIGESTS_BY_RELEASE: dict[str, dict[Path, str]] = {
    "15.0": {
        ROOT: """
        94875839fcc5b11f 21223f724cc0690f dfd0bb4ef5af7f60 f716ea0bec124730
        e56cff614732ce70 d156bcaf0f5422cf a71732c7ab379512
        """,
        SOLUTION: """
        9414b3df64e24dfe 5a51e86f89966b4e ea44ca95a95abfa3 e8c1f72f504ed9f6
        ac6bf3bd701ac9fe 2678352df6d12200 70a588add3fd9281
        """,
    },
}


def is_copy(file: Path, originals: Path) -> bool:
    """Return whether it is, unchanged, a script that this folder has or had in some release."""
    return file.name.lower() in SCRIPTS and jobs.hash_source(file) in _list_digests(originals)


@cache
def _list_digests(originals: Path) -> set[str]:
    files = filter(Path.is_file, (originals / name for name in SCRIPTS))
    releases = RELEASED_DIGESTS, *DIGESTS_BY_RELEASE.values()
    released = (digest for release in releases for digest in release[originals].split())
    return {*map(jobs.hash_source, files), *released}
