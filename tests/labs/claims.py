"""What the quiz says about servers and their tools, as commands that show it: `(question, commands, what they must print)`.

`{tool}` is the program that knows `snapshot status` and `restore` in that release, `{whole}` a sound file, `{one}` and `{two}` are
ports on which the test itself listens.
"""

OF_X = "head -c {0} /dev/zero | tr '\\0' x | etcdctl put /quiz/big"
LARGE = f"{OF_X.format(1_400_000)}; {OF_X.format(1_700_000)}"
MANY = """\
operations() { echo; for n in $(seq $1); do echo "put /quiz/$n x"; done; echo; echo; }
operations 128 | etcdctl txn | head -1; operations 129 | etcdctl txn 2>&1
"""
LEARNERS = """\
etcdctl member add first --learner --peer-urls http://127.0.0.1:{one}
etcdctl member add second --learner --peer-urls http://127.0.0.1:{two}
etcdctl member remove $(etcdctl member list | grep unstarted | cut -d, -f1)
"""
COUNTED = """\
etcdctl snapshot save now.db > saved.log 2>&1
field() { {tool} snapshot status now.db -w json | grep -o '"'$1'":[0-9]*' | cut -d: -f2; }
counted=$(field totalKey)
living=$(etcdctl get "" --prefix --keys-only --rev=$(field revision) | grep -c .)
[ $counted = $living ] && echo living keys || { [ $counted -gt $living ] && echo every entry; }
"""
FULL = f"""\
sed 's#^\\( *\\)- --name#\\1- --quota-backend-bytes=16777216\\n&#' $M/etcd.yaml > etcd.new && mv etcd.new $M/etcd.yaml; sleep 3
for n in $(seq 100); do {OF_X.format(1_400_000)} > put.log 2>&1; etcdctl alarm list 2>&1 | grep -q NOSPACE && break; done
etcdctl del /quiz/big; etcdctl lease grant 60
"""

CLAIMS = (
    (5, LEARNERS, r"(?s)added.*too many learner members.*removed"),
    (15, "etcdctl compact 300; etcdctl get /quiz/old --rev=299", "has been compacted"),
    (17, LARGE, r"(?s)OK.*request is too large"),
    (18, MANY, r"(?s)SUCCESS.*too many operations"),
    (29, "for f in quiz/*.db; do {tool} snapshot status $f && echo content; done", r"(?s)content.*content"),
    (32, COUNTED, {(3, 4): "every entry", (3, 6): "living keys"}),
    (
        33,
        "etcdctl snapshot restore {whole}; echo $?; ls -d default.etcd",
        {(3, 4): r"0\ndefault.etcd\n$", (3, 6): "0\nls: "},
    ),
    (34, "env -u E {tool} snapshot restore {whole} --data-dir another; ls another", "member"),
    (39, FULL, r"(?s)^1\n.*database space exceeded"),
)
"""Where releases differ, by the first release that prints it."""
