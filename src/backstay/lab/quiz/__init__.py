"""Questions about etcd and its backups, judged against a running etcd.

questions  the questions, and the order in which they are asked
facts      the right answers, read from the running etcd
cluster    the etcd that the questions are about: the course's cluster, with random numbers that nobody can memorize
"""

from backstay.lab.quiz.cluster import WORLD
from backstay.lab.quiz.questions import Question, choose, read_questions

__all__ = ["WORLD", "Question", "choose", "read_questions"]
