"""The rotation list: the ACL objects that were written in a period, and then the probable secrets."""

import pytest

import snapkit
from snapkit.analysis.access.job_fields import JobFields
from snapkit.analysis.access.rotation import delete_command
from snapkit.analysis.access.secret_history import SecretHistory
from tests.conftest import DATA, path_of
from tests.investigate.triage.builders import env, gone, job, policy, put, role, snapshots, template, token, variable

WEEK = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday", "thursday")]


def rows(frame, step, *columns):
    return list(frame[frame["Step"] == step][list(columns)].itertuples(index=False, name=None))


def test_changed_acl_objects_are_reviewed_and_no_token_is_listed_twice():
    listed = snapkit.rotation_list(*reversed(WEEK[:3]))
    assert list(listed["Step"].unique()) == ["lock out", "review", "rotate", "check"]
    names = [(kind, name.partition(" (")[0]) for kind, name in rows(listed, "review", "Kind", "Name")]
    assert names[:3] == [("token", "intern"), ("token", "svc-backup"), ("auth method", "ci")]
    assert names[3][0] == "binding rule"
    assert names[4:] == [("policy", "shop-deploy"), ("policy", "anonymous")]
    tokens = listed[listed["Kind"] == "token"]
    everything = snapkit.secrets_to_rotate(WEEK[2])
    assert sorted(tokens["Name"]) == sorted(everything["Name"][everything["Kind"] == "token"])
    assert tokens["When"].str.startswith("2026-11-23 22:").all()


def test_each_masked_field_of_a_job_is_listed_or_counted():
    listed = snapkit.rotation_list(WEEK[-1])
    jobs = listed[listed["Kind"] == "job"]
    assert rows(jobs, "rotate", "Name", "What") == [("shop/web", "Env.DB_PASSWORD, Templates.EmbeddedTmpl")]
    everything = snapkit.secrets_to_rotate(WEEK[-1])
    masked = everything["What"][everything["Kind"] == "job"].str.split(", ").explode()
    assert rows(jobs, "check", "What") == [(f"{len(masked) - 2} other masked fields",)]


@pytest.mark.parametrize(
    ("write", "fields"),
    [
        (env(DB_PASSWORD="hunter2", LOCALE="de_DE"), ["Env.DB_PASSWORD"]),
        (env(DATABASE_URL="postgres://app:hunter2@db/shop"), ["Env.DATABASE_URL"]),
        (env(DB_PASSWORD="${NOMAD_META_password}", USE_TOKEN="true"), []),
        (job(config={"args": ["--password", "hunter2"]}), ["Config.args"]),
        (job(config={"auth": [{"username": "ci", "password": "hunter2"}]}), ["auth.password"]),
        (template("password = hunter2"), ["Templates.EmbeddedTmpl"]),
        (template('{{ with nomadVar "app" }}URL=postgres://{{.user}}:{{.password}}@db{{ end }}'), []),
    ],
)
def test_only_probable_secrets_of_a_job_are_listed(write, fields):
    listed = snapkit.rotation_list(*snapshots([], write))
    assert [what for kind, what in rows(listed, "rotate", "Kind", "What") if kind == "job"] == fields
    assert "hunter2" not in listed.to_csv()


def test_what_was_deleted_is_listed_only_if_it_stays_valid_elsewhere():
    writes = [token("thief"), policy("write"), variable(password="x"), env(API_KEY="hunter2")]
    listed = snapkit.rotation_list(*snapshots([], writes, [gone(write) for write in writes]))
    assert rows(listed, "review", "Name") == []
    assert {("variable", "default/app/db"), ("job", "default/web")} < set(rows(listed, "rotate", "Kind", "Name"))
    assert not listed["Name"].str.contains("thief").any()


def test_a_deleted_client_token_is_judged_by_the_last_snapshot_that_has_it():
    listed = snapkit.rotation_list(*WEEK, token="ops dashboard")
    assert {kind for (kind,) in rows(listed, "rotate", "Kind")} == {"job"}
    with pytest.raises(snapkit.SnapshotError, match="nobody"):
        snapkit.rotation_list(*WEEK, token="nobody")


def test_a_log_adds_the_authors():
    with snapkit.open_log(DATA / "who-did-it/server") as log:
        listed = snapkit.rotation_list(DATA / "who-did-it/monday.snap", DATA / "who-did-it/friday.snap", log=log)
    assert rows(listed, "review", "Name", "Why") == [("anonymous", "changed by svc-metrics")]


def test_only_tokens_get_a_ready_deletion():
    listed = snapkit.rotation_list(*snapshots([], [token("-x; y"), policy("write"), role("team")]))
    commands = dict(rows(listed, "review", "Label", "Command"))
    assert "nomad acl token delete -- '-x; y';" in commands.pop("-x; y")
    assert commands == {"team": "", "ops": ""}
    assert not listed["Command"].str.contains(":?}", regex=False).any()


def test_a_policy_is_listed_if_it_differs_or_is_a_way_in():
    same = policy("read", name="applied-daily")
    ways_in = [
        policy("read", name="anonymous"),
        policy("read", name="for-web", JobACL={"Namespace": "default", "JobID": "web"}),
        put("acl_policies", Name="backup", Rules='operator { capabilities = ["snapshot-save"] }'),
        put("acl_auth_methods", Name="sso", Type="JWT"),
    ]
    series = snapshots([same, policy("read"), *ways_in], [same, policy("scale")], [same, policy("scale")])
    review = dict(rows(snapkit.rotation_list(*series), "review", "Name", "What"))
    assert set(review) == {"team", "anonymous", "for-web", "backup", "sso"}
    assert review["team"].startswith("tokens with the policy may now scale jobs")
    assert "may no longer list jobs" in review["team"]


@pytest.mark.parametrize(("leaked", "expected"), [("root", True), ("ci", False)])
def test_only_a_token_that_could_read_others_needs_the_lock_out(leaked, expected):
    listed = snapkit.rotation_list(*snapshots([], job()), token=leaked)
    assert ("lock out" in set(listed["Step"])) == expected


@pytest.mark.parametrize("series", [WEEK, WEEK[-1:]])
def test_a_client_token_yields_no_deletion_of_other_tokens(series):
    listed = snapkit.rotation_list(*series, token="intern")
    assert list(listed["Label"][listed["Command"] != ""]) == ["intern"]


def test_a_name_that_can_not_be_shown_gets_no_command():
    assert delete_command("a\nb") == ""


@pytest.mark.parametrize(
    ("folder", "options"), [("v1.4.14", "-full"), ("v1.8.4", "-full -now"), ("v2.0.5", "-full -now")]
)
def test_the_key_is_rotated_with_the_options_of_its_release(folder, options):
    listed = snapkit.rotation_list(path_of(f"{folder}/monday"))
    assert list(listed["Command"][listed["Kind"] == "root key"]) == [f"nomad operator root keyring rotate {options}"]


def test_a_job_is_decoded_once_although_its_status_and_the_order_of_its_maps_differ():
    writes = [env(A="1", B="2"), env(B="2", A="1"), env(A="1", B="3")]
    fields, counts = JobFields(SecretHistory([], None).search), []
    for write, status in zip(writes, ("pending", "running", "running"), strict=True):
        [archive] = snapshots(write._replace(record=write.record | {"Status": status}))
        with snapkit.open(archive) as snapshot:
            added = [fields.add(*version) for version in SecretHistory([snapshot], None).records("jobs")]
            counts.append(added.count(("default", "web")))
    assert counts == [1, 0, 1]
