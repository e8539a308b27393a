"""Uses KeeperMap with ClickHouse's own client: keeper_map.py FOLDER PORT SETTINGS. Prints the flags that it has seen."""

import os
import re
import sys
from pathlib import Path

from chdb import session

folder, port, settings = sys.argv[1:]
os.chdir(folder)
Path("config.xml").write_text(f"""<clickhouse>
<logger><level>trace</level><log>{folder}/log</log><async>false</async></logger>
<placement><use_imds>0</use_imds></placement>
<s3><use_environment_credentials>false</use_environment_credentials></s3>
<send_crash_reports><enabled>false</enabled></send_crash_reports>
<keeper_map_path_prefix>/maps</keeper_map_path_prefix>
<zookeeper><node><host>127.0.0.1</host><port>{port}</port></node>{settings}</zookeeper>
</clickhouse>""")
database = session.Session(f"{folder}/data?config-file={folder}/config.xml")

CREATE = "CREATE TABLE t (k UInt64, v UInt64) ENGINE = KeeperMap('/shop/orders/t') PRIMARY KEY k"
# More rows than one request can delete, and than a request of 1 MiB can read.
FILL = "INSERT INTO t SELECT number, 1 FROM numbers({}, 5000)"
for query, expected in [
    (CREATE, ""),
    *((FILL.format(first), "") for first in range(0, 25000, 5000)),
    ("INSERT INTO t VALUES (1, 5)", ""),
    ("SELECT v FROM t WHERE k IN (1, 99999)", "5"),
    ("ALTER TABLE t UPDATE v = 7 WHERE k = 2 SETTINGS keeper_map_strict_mode = 1", ""),
    ("DELETE FROM t WHERE k = 3", ""),
    ("SELECT count(), sum(v) FROM t SETTINGS max_threads = 1", "24999,25009"),
    ("DROP TABLE t SYNC", ""),
    (CREATE, ""),
    ("SELECT count() FROM t", "0"),
    (FILL.format(0), ""),
    ("TRUNCATE TABLE t", ""),
    ("SELECT count() FROM t", "0"),
    ("DROP TABLE t SYNC", ""),
]:
    result = str(database.query(query, "CSV")).strip()
    assert result == expected, (query, result)
database.close()
print(*dict.fromkeys(re.findall(r"feature flag (\w+): enabled", Path("log").read_text())))
