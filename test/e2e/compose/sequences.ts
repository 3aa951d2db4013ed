/** Sequences of Docker Compose commands and edits, as people run them on a small project. */
import { registryHost } from "../fleet.ts";
import * as but from "./differences.ts";
import * as files from "./projects.ts";
import { project, shop } from "./projects.ts";
import type { Command, Sequence, Step } from "./runner.ts";

type More = Pick<Command, "message" | "differs">;

const row = (name: string, written: Sequence["files"], ...steps: readonly Step[]): Sequence => ({
  name,
  files: written,
  steps,
});
const edit = (from: string, to: string, file = "compose.yaml"): Step => ({ edit: file, from, to });
const run = (command: string, shows: Command["shows"] = {}, more: More = {}): Step => ({
  command,
  shows,
  ...more,
});
const up = (shows?: Command["shows"], more?: More): Step => run("up -d", shows, more);

const save = "exec db save /data order";
const saved = { "db /data/saved": "order" };
const empty = { "db /data/saved": undefined };
const newWeb = { "web container": "new" };
const newDb = { "db container": "new" };
const noWeb = { "web container": undefined };
const noDb = { "db container": undefined };
const editMode = edit("MODE: one", "MODE: two");
const stop = (words = "stop") => run(words, {}, { message: "a later start creates new containers" });

// prettier-ignore
export const sequences: readonly Sequence[] = [
  // Edits.
  row("up twice", shop,
    up({ "web http://db": "app db", "web $MODE": "one" }), up({ "web container": "kept", "db container": "kept" })),
  row("up of one service", files.threeServices,
    run("up -d web", { ...newDb, "debug container": undefined }), up(), edit("command: app", "command: app new"),
    run("up -d web", { ...newDb, "debug container": "kept" })),
  row("an edited variable", shop, up(), editMode, up({ "web $MODE": "two", "db container": "kept" })),
  row("an edited command of a dependency", shop, up(), save, edit("app db", "app db fast"), up({ ...saved, ...newDb })),
  row("an edited .env", { ...project({ web: "environment: [MODE, 'URL=http://${MODE}/']", db: "" }), ".env": "MODE=one" },
    up(), edit("one", "two", ".env"), up({ "web $URL": "http://two/", "db container": "kept" })),
  row("an edited env_file", { ...project({ web: "env_file: app.env, environment: { A: file }" }), "app.env": "A=env\nB='one'" },
    up(), edit("one", "two", "app.env"), up({ "web $A": "file", "web $B": "two" })),
  row("another --env-file", { ...project({ web: "environment: [A, B]" }), ".env": "A=one\nB=one", "prod.env": "A=two" },
    up(), run("--env-file prod.env up -d", { "web $A": "two", "web $B": undefined })),
  row("an edited port", files.published,
    up({ $PORT1: "app web" }), edit("$PORT1", "$PORT2"), up({ $PORT1: undefined, $PORT2: "app web" })),
  row("an edited image tag", shop, up(), save, edit("app:1", "app:2"), up({ "db image": "2", ...saved })),
  row("a tag that has moved", project({ web: `image: '${registryHost}/$P'` }),
    { push: "app:1" }, up(), { push: "app:2" }, up({ "web image": "1" }), run("up -d --pull always", { "web image": "2" }),
    run("up -d --pull always", { "web container": "kept" })),
  row("an edited file in a bind mount", files.withConfig("rw"),
    up(), edit("one", "two", "app.conf"),
    up({ "web /conf/app.conf": "two", "web container": "kept" }, { message: "run muster restart" })),
  row("an edited read-only file", files.withConfig("ro"),
    up(), edit("one", "two", "app.conf"), up({ "web /conf/app.conf": "two" }, but.editReplaces(newWeb))),
  row("an edited secret", { ...project({ web: "secrets: [token]" }, "secrets: { token: { file: token } }"), token: "one" },
    up(), edit("one", "two", "token"), up({ "web /run/secrets/token": "two" }, but.editReplaces(newWeb))),
  row("up --force-recreate after an edit", shop,
    up(), save, editMode, run("up -d --force-recreate", { "web $MODE": "two", ...newDb, ...saved })),
  row("override files", files.withOverrides,
    up({ "web $DEBUG": "yes" }), run("-f compose.yaml -f prod.yaml up -d", { "web $DEBUG": undefined, "web $MODE": "two" })),
  row("networks and aliases",
    project({ web: "networks: [a]", site: "networks: [a, b]", db: "networks: { b: { aliases: [database] } }" }, "networks: { a:, b: }"),
    up({ "site http://database": "app", "web http://db": undefined })),

  // Volumes.
  row("a volume with a new key, and with the old key again", shop,
    up(), save, edit("files", "other"), up(empty), edit("other", "files"), up(saved)),
  row("a volume with a new name", files.namedVolume,
    up(), save, edit("-uploads", "-other"), up(empty, but.ignoresName({ ...saved, "db container": "kept" }))),
  row("a volume with a new key and its old name", files.namedVolume,
    up(), save, edit("files", "other"), up(saved, but.refusesNewKey({ exit: "failure", "db container": "kept" }))),
  row("an anonymous volume through an update", files.anonymousVolume, up(), save, edit("app:1", "app:2"), up(saved)),
  row("an image's VOLUME through an update", files.imageVolume,
    up(), save, edit("app db", "app db fast"), up(saved)),
  row("an image's VOLUME through a restart", files.imageVolume,
    up(), save, run("restart db", saved, but.restartReplaces(newDb))),
  row("an image's VOLUME through a stop", files.imageVolume, up(), save, stop(), run("start", saved, but.startReplaces(newDb))),

  // Down, stop and restart.
  row("down and up", shop, up(), save, run("down", { ...noWeb, ...noDb }), up(saved)),
  row("down and up without a pause", shop, up(), save, run("down && up -d", { ...newDb, ...saved })),
  row("down -v and up", shop, up(), save, "down -v", up(empty)),
  row("down -v with a bind mount", project({ db: "volumes: [./data:/data]" }), up(), save, "down -v", up(saved)),
  row("down and up with an anonymous volume", files.anonymousVolume, up(), save, "down", up(empty, but.keepsAnonymous(saved))),
  row("down with a service in the override file", { ...project({ web: "" }), "compose.override.yaml": "services: { db: { image: app:1 } }" },
    up(), run("down", noDb, but.keepsUnlisted({ "db container": "kept" }))),
  row("stop and start", shop, up(), save, stop(), run("start", saved, but.startReplaces({ ...newWeb, ...newDb }))),
  row("stop of one service, and up", shop, up(), stop("stop db"), up({ "web http://db": "app db" }, but.startReplaces(newDb))),
  row("stop, an edit, and start", shop,
    up(), editMode, stop(), run("start", { "web $MODE": "one" }, but.startApplies({ ...newWeb, ...newDb, "web $MODE": "two" }))),
  row("stop and restart", shop, up(), stop(), run("restart", {}, but.staysStopped({ ...noWeb, ...noDb }))),
  row("restart", shop, up(), save, run("restart", saved, but.restartReplaces({ ...newWeb, ...newDb }))),
  row("restart after an edited variable", shop,
    up(), editMode, run("restart web", { "web $MODE": "one" }, but.restartReplaces(newWeb))),
  row("restart after an edited read-only file", files.withConfig("ro"),
    up(), edit("one", "two", "app.conf"), run("restart web", {}, but.needsApply({ exit: "failure", "web container": "kept", "web /conf/app.conf": "one" }))),

  // Scaling, exec and one-off runs.
  row("scale, and up", shop, up(), run("up -d --scale web=3", { "web/2 container": "new" }), up({ "web/1 container": undefined })),
  row("scale with a named volume", shop, up(), save, run("up -d --scale db=2", { "db/1 /data/saved": "order" })),
  row("exec", shop, up(), run("exec -e EXTRA=two web variables", { output: "one two" }), run("exec web false", { exit: "1" })),
  row("run with a volume", shop, up(), run("run --rm db save /data order", saved)),
  row("run with a variable, a dependency and an exit code", shop,
    up(), run("run --rm -e EXTRA=two web variables", { output: "one two" }),
    run("run --rm web fetch db", { output: "app db" }), run("run --rm web false", { exit: "1" })),
  row("run with an anonymous volume", files.anonymousVolume,
    up(), run("run --rm db save /data order", empty, but.sharesAnonymous(saved))),
  row("run with a stopped dependency", shop, up(), stop(), run("run --rm web true", {}, but.dependencyStaysStopped(noDb))),
  row("run after an edited image tag", project({ web: "" }),
    up(), edit("app:1", "app:2"), run("run --rm web version", { output: "2" })),
  row("run of a service in a profile", files.withProfile,
    up(), run("run --rm debug version", { output: "1" }, but.needsDeployment({ exit: "125", output: "" }))),

  // Profiles and projects.
  row("a profile on, then off", files.withProfile,
    up({ "debug container": undefined }), "--profile tools up -d", run("up -d --remove-orphans", { "debug container": "kept" }),
    run("down", { "debug container": "kept", ...noWeb })),
  row("up of a service in a profile", files.withProfile, run("up -d debug", { "debug container": "new", ...noWeb })),
  row("a second project", shop,
    up(), save, run("-p $P-staging up -d", { "staging db container": "new", "staging db /data/saved": undefined }),
    run("-p $P-staging down -v", saved)),
  row("a second project with COMPOSE_PROJECT_NAME",
    project({ db: "volumes: ['./data/${COMPOSE_PROJECT_NAME}:/data'], environment: ['NAME=${COMPOSE_PROJECT_NAME}']" }),
    up(), save, run("-p $P-staging up -d", { "staging db $NAME": "$P-staging", "staging db /data/saved": undefined })),
  row("a second project with a volume that has a name", files.namedVolume,
    up(), save, run("-p $P-staging up -d", {}, but.ignoresName({ "staging db /data/saved": undefined }))),

  // Renamed and removed services.
  row("a renamed service with a named volume", files.independent,
    up(), save, edit("db:", "database:"), up({ "db container": "kept", "database /data/saved": "order" }),
    run("up -d --remove-orphans", noDb)),
  row("a renamed service with an anonymous volume", files.anonymousVolume,
    up(), save, edit("db:", "database:"), run("up -d --remove-orphans", { "database container": "new", "database /data/saved": undefined })),
  row("a renamed service with a port", files.published,
    up(), edit("web", "site"), run("up -d --remove-orphans", { $PORT1: "app site" })),
  row("a removed service that returns", files.independent,
    up(), save, edit("  db:", "  #db:"), up(saved, { message: "is no longer in the file" }), run("up -d --remove-orphans", noDb),
    edit("#db:", "db:"), up(saved)),
  row("down after a service is removed", files.independent,
    up(), edit("  db:", "  #db:"), run("down", { "db container": "kept" }), run("down --remove-orphans", noDb)),

  // Dependencies and migrations.
  row("an unhealthy dependency, and its repair", files.withHealthCheck,
    edit("1 = 1", "1 = 2"), up({ exit: "failure", ...noWeb }), edit("1 = 2", "1 = 1"), up(newWeb)),
  row("a dependency that an update makes unhealthy", files.withHealthCheck,
    up(), edit("1 = 1", "1 = 2"), editMode,
    up({ exit: "failure", ...noWeb }, but.keepsOldVersion({ "web container": "kept", "db http://web": "app web" }))),
  row("a migration before a new version", files.withMigration,
    up(), edit("app:1", "app:2"), up({ "web /data/saved": "1 2", "web image": "2" })),
  row("a failing migration, and its repair", files.withMigration,
    edit("'save", "'exit 1; save"), up({ exit: "failure", ...noWeb }), edit("exit 1; ", ""), up({ "web /data/saved": "1" })),
  row("a migration at an unchanged up", files.withMigration, up(), up({}, but.staysExited({ "web /data/saved": "1" }))),
  row("a migration after down", files.withMigration,
    up(), "down", up({ "web /data/saved": "1 1" }), "down -v", up({ "web /data/saved": "1" })),
  row("a migration after stop", files.withMigration, up(), stop(), up({ "web /data/saved": "1 1" }, but.startReplaces(newWeb))),
  row("a migration at a restart", files.withMigration,
    up(), run("restart", {}, but.skipsCompleted({ ...newWeb, "web /data/saved": "1" }))),

  // Restart policies.
  row("restart: always", project({ web: "restart: always" }), up(), { kill: "web", signal: "TERM", ...but.crashReplaces(newWeb) }),
  row("restart: on-failure, and up", project({ web: "restart: on-failure" }),
    up(), { kill: "web", signal: "USR1", ...but.crashReplaces(newWeb) }, { kill: "web", signal: "TERM", shows: noWeb },
    up({}, but.staysExited(noWeb))),
  row("restart: no, and up", project({ web: "restart: 'no'" }),
    up(), { kill: "web", signal: "USR1", shows: noWeb }, up({}, but.staysExited({ exit: "failure", ...noWeb }))),
  row("no restart policy", project({ web: "" }),
    up(), { kill: "web", signal: "USR1", shows: noWeb, ...but.restartsByDefault(newWeb) }),
];
