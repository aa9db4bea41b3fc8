"""A quiz about etcd and its backups, with answers that are checked against a running etcd.

* `questions`: the questions and the order in which they are asked
* `facts`: the correct answers, read from the running etcd
* `cluster`: the course's example cluster, with randomised data so that answers cannot be memorised
"""

from backstay.lab.quiz.cluster import WORLD
from backstay.lab.quiz.questions import Question, choose, read_questions

__all__ = ["WORLD", "Question", "choose", "read_questions"]
