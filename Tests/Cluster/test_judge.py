"""Random commands on Cairn and on a real MongoDB: `scripts/test mongodb`.

CAIRN_CASES says how many for each placement, and CAIRN_FIRST_SEED from which seed on."""

import collections
import os

import pytest
from judge import undefined
from judge.cases import Cases
from judge.comparison import Case, Judge
from mongodb import MongoDB

CASES = int(os.environ.get("CAIRN_CASES", "10000"))
CASES_OF_A_SEED = 100
DIFFERENCES_MAX = 5


@pytest.fixture(scope="module")
def mongodb(tmp_path_factory):
    with MongoDB(tmp_path_factory.mktemp("mongodb")) as deployment:
        yield deployment.as_replica_set().client


@pytest.mark.parametrize("placement", ["single", "spread"])
def test_answers_are_those_of_mongodb(db, mongodb, placement):
    db.create_collection("c", placement=placement)
    judge = Judge(db, mongodb[placement])
    first = int(os.environ.get("CAIRN_FIRST_SEED", "1")) + (placement == "spread") * CASES // CASES_OF_A_SEED
    wrong, excused, codes = [], collections.Counter(), collections.Counter()
    for seed in range(first, first + CASES // CASES_OF_A_SEED):
        cases = Cases(seed)
        documents = [cases.document(number) for number in cases.sample(range(8), 8)]
        indexes = cases.some(cases.index, most=2)
        for number in range(CASES_OF_A_SEED):
            with_events = number % 4 == 0
            found = judge.difference(Case(documents, indexes, cases.command()), with_events)
            if found and found.kind == (True, True):
                # Which of two errors comes first is not defined, and MongoDB's two engines have different codes.
                codes[found.ours.code, found.theirs.code] += 1
            elif found and (reason := undefined.reason(found := judge.shrunk(found, with_events))):
                excused[reason] += 1
            elif found:
                wrong.append(f"// seed {seed}, case {number}\n{found}")
        if len(wrong) >= DIFFERENCES_MAX:
            break
    assert not wrong, "\n\n".join(wrong)
    print(f"{CASES} cases from seed {first} on have no wrong value, nor {judge.hints} plans that hints have forced")
    print(*(f"{count:6} {reason}" for reason, count in excused.most_common()), sep="\n")
    print(*(f"{count:6} code {ours} for {theirs}" for (ours, theirs), count in codes.most_common()), sep="\n")
