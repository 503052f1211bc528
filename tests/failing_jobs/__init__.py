"""Jobs whose task events quote their secrets. `python -m tests.failing_jobs` records them on a real cluster."""

from pathlib import Path

HERE = Path(__file__).parent
#: Each secret has `zq` and two digits.
SECRET = r"zq\d\d"


def _task(command="sleep", **fields):
    return {"Config": {"command": command}, **fields}


def _artifact(source, **fields):
    return _task(Artifacts=[{"GetterSource": source, "RelativeDest": "local/"}], **fields)


def _template(content, **settings):
    return [{"EmbeddedTmpl": content, "DestPath": "local/settings", **settings}]


def _item(job):
    return f'{{{{ with nomadVar "nomad/jobs/{job}" }}}}{{{{ .item }}}}{{{{ end }}}}'


_SCRIPT = {"Command": "/no/script", "Args": ["-pScript-zq34"], "Timeout": 5 * 10**9, "FailOnError": True}
#: The task of each job. Nothing listens on port 1.
TASKS = {
    "dump": _task("mysqldump -uroot -pDump-zq10 shop"),
    "cache": _task("redis-cli -a Redis-zq11 ping"),
    "quotes": _task('mysql -e "set p \\ Quo-zq13"'),
    "from-env": _task("login ${PW}", Env={"PW": "Inter-zq14"}),
    "from-variable": _task("login ${PW}", Templates=_template(f"PW={_item('from-variable')}", Envvars=True)),
    "slash": _artifact("http://ci:${PW}@127.0.0.1:1/app.zip", Env={"PW": "kJ8zq20Lm3Qx/Tw"}),
    "percent": _artifact("http://ci:${PW}@127.0.0.1:1/app.zip", Env={"PW": "%zq21Percent"}),
    "literal": _artifact("http://ci:Lit-zq22/x@127.0.0.1:1/app.zip"),
    "escaped": _artifact("http://127.0.0.1:1/${KEY}/app.zip", Env={"KEY": "a zq23 ä"}),
    "from-meta": _artifact("http://127.0.0.1:1/${NOMAD_META_link}/app.zip", Meta={"link": "meta-zq24"}),
    "function": _task(Templates=_template("password={{ hunterzq30 }}")),
    "number": _task(Templates=_template('{{ "json-zq32" | parseInt }}')),
    "script": {
        "Config": {"command": "sleep", "args": ["900"]},
        "Templates": _template(_item("script"), ChangeMode="script", ChangeScript=_SCRIPT),
    },
    "no-secret": _task("/opt/app/bin/server", Env={"LOG_LEVEL": "error", "BIN": "/opt/app/bin"}),
}
