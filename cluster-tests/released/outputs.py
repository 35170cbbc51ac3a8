"""The commands whose exit codes and JSON fields are part of `interface.txt`."""
import shutil
import signal
import subprocess

import interface
from cluster import Cluster, Json

# Commands whose exit codes and JSON fields are recorded, in this order. `+` asks for JSON lines.
OUTPUTS = """
status | server list | masters list | upgrade status | table list | table list --system | table describe rows
table describe cache | table describe secrets | table describe queue | table describe metrics
table describe carts | tablet list | tablet describe {tablet} | tablet verify {tablet}
tablet split {tablet} --at k07 --dry-run | balancer status | balancer why {tablet} | job list | job show 1
top --interval 100ms | get rows k001 | get rows n | get rows expiring | --hex get rows 00ff10 | get rows missing
get missing k | range rows | range rows --count | range rows --keys-only | +export rows | set rows a 1
set rows a 2 --if-absent | add rows m 1 | delete rows a | delete-range rows y z --yes | load rows DIR/in.tsv
set carts a 1 | +export queue | log append queue m | log load queue DIR/in.jsonl | log read queue --topic paid
log topics queue | log groups queue | log dead-letters queue --topic mail --group sender
+log consume queue --topic paid --group new --limit 1 | log delete-group queue --topic paid --group new --yes
+export metrics | series write metrics a 1 | series list metrics | series query metrics place
series query metrics --prefix cpu/ --step 1d --show count,sum,avg,min,max,first,last,p99 | room publish news m
room who news | lost list | lost show {lost} | lost replay {lost} | lost discard {lost} --yes | token list
token describe reader | token create new --allow read | token rotate new | token limit new --connections 5
token revoke new | audit tail | backup list --to {backup} | backup describe --to {backup}
backup verify --from {backup} | backup prune --to {backup} | backup log | backup schedule list
backup create --to file://DIR/new --wait | backup restore --from {backup} --table solo --as again
backup schedule set --to file://DIR/new --every 1h | backup schedule remove --to file://DIR/new
table create new | table set new --split-load 0 | table rotate-key secrets | table drop new --yes
tablet split {tablet} --at k07 | balancer pause | balancer resume
server restart-check 1 --allow-single-copies --wait | server drain 3 | server activate 3
cert init --out DIR/certs --node localhost | cert client a --out DIR/certs
"""

# Fields that come and go with the state of a cluster.
PASSING = (".warnings[]", ".decisions[]", "top --interval 100ms: .keys[]", "top --interval 100ms: .tablets[]")


def read_interface(cluster: Cluster, out: str, outputs: list[Json]) -> set[str]:
    """The routes and outputs of a new copy of the stopped cluster."""
    for folder in ("data", "backup", "new", "certs"):
        shutil.rmtree(f"{cluster.place}/{folder}", ignore_errors=True)
    for archive in ("stopped", "backup"):
        subprocess.run(["tar", "--no-same-owner", "-xzf", f"{out}/{archive}.tar.gz", "-C", cluster.place], check=True)
    cluster.write("in.tsv", "a\t1\n")
    cluster.write("in.jsonl", '{"value":"m"}\n')
    process = cluster.start()
    found = interface.routes(cluster.http, cluster.token)
    for label, output, arguments in outputs:
        found |= interface.output(label, cluster.call(*arguments, output=output))
    cluster.end(signal.SIGTERM, process)
    return found
