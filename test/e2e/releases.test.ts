/** A wiki with its database is released again and again under load, each time with a migration. The third migration is broken. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { runsKept, type Run } from "../../src/model/jobs/job.ts";
import { rounds } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const broken = 3;
/** httpd does not finish its requests by itself: the shell ends only when no connection to port 80 (0050) is established (01). */
const finish = 'while grep -qs ":0050 [0-9A-F:]* 01 " /proc/net/tcp /proc/net/tcp6; do sleep 0.05; done';
const serve = ["sh", "-c", `trap '${finish}; exit 0' TERM; httpd -f -p 80 -h /www & wait`];

/** The database has a file for each schema that it has got. A page fails unless the schema of its own release is there. */
function programsOf(release: number) {
  const migration = release === broken ? "exit 9" : `wget -qO- 'http://db/cgi-bin/migrate?${release}'`;
  return {
    migrate: ["sh", "-c", `sleep 1; ${migration}`],
    page: `#!/bin/sh
if schema=$(wget -qO- http://db/data/${release}); then printf 'Content-Type: text/plain\\n\\n%s' "$schema"
else printf 'Status: 500 No schema\\n\\n'; fi\n`,
    store: '#!/bin/sh\necho "release $QUERY_STRING" > "/www/data/$QUERY_STRING"; echo\n',
  };
}

function manifests(image: string, port: number, release: number): string {
  const { migrate, page, store } = programsOf(release);
  const probes = { readiness: { tcp: 80, period: "200ms", timeout: "200ms" } };
  const service = { image, command: serve, probes };
  return [
    {
      ...{ name: "wiki", ...service, replicas: 2, ports: [`${port}:80`] },
      files: [{ path: "/www/cgi-bin/page", mode: "0755", content: page }],
      after: { db: "ready", migrate: "ended" },
    },
    { name: "migrate", image, command: migrate, job: { tries: 1 }, after: { db: "ready" } },
    {
      ...{ name: "db", ...service, mounts: ["data:/www/data"] },
      files: [{ path: "/www/cgi-bin/migrate", mode: "0755", content: store }],
    },
  ]
    .map((one) => JSON.stringify(one))
    .join("\n---\n");
}

function composeFile(image: string, port: number, release: number): string {
  const { migrate, page, store } = programsOf(release);
  const healthcheck = { test: "wget -qO- http://127.0.0.1/up", interval: "1s" };
  const serving = (source: string, target: string) => ({
    ...{ image, command: serve, healthcheck },
    configs: [
      { source, target, mode: "0755" },
      { source: "up", target: "/www/up" },
    ],
  });
  const db = { condition: "service_healthy" };
  const file = {
    services: {
      wiki: {
        ...serving("page", "/www/cgi-bin/page"),
        ...{ deploy: { replicas: 2 }, ports: [`${port}:80`] },
        depends_on: { db, migrate: { condition: "service_completed_successfully" } },
      },
      migrate: { image, command: migrate, restart: "no", depends_on: { db } },
      db: { ...serving("store", "/www/cgi-bin/migrate"), volumes: ["data:/www/data"] },
    },
    configs: { page: { content: page }, store: { content: store }, up: { content: "up" } },
    volumes: { data: {} },
  };
  return JSON.stringify(file, undefined, 2).replaceAll("$", () => "$$");
}

const forms = [
  { namespace: "manifests", port: 8000, textOf: manifests },
  { namespace: "compose", port: 8001, textOf: composeFile },
];

describe.skipIf(missing.length > 0)("releases with migrations", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("rel", 3);
  });
  afterAll(async () => fleet?.down());

  /** Asks the addresses without a pause for as long as `work` takes. */
  async function underLoad(
    urls: readonly string[],
    work: () => Promise<void>,
  ): Promise<{ answered: number; failures: string[] }> {
    const inSwitch = ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`];
    const asking = [process.execPath, join(import.meta.dir, "steady-requests.ts"), ...urls];
    const load = Bun.spawn([...inSwitch, ...asking], { stdio: ["pipe", "pipe", "inherit"] });
    try {
      await work();
    } finally {
      await load.stdin.end();
    }
    return JSON.parse(await load.stdout.text());
  }

  test.concurrent.each(forms)(
    "from $namespace: no request fails, and the version before serves on when a migration does",
    async ({ namespace, port, textOf }) => {
      const flags = ["-f", "-", "-n", namespace, "--wait", "--timeout", "120s"];
      const apply = (release: number): Promise<Ran> =>
        fleet.withInput("n1", textOf(fleet.image, port, release), "apply", ...flags);
      const urlOf = (machine: string): string => `http://10.99.0.${machine.slice(1)}:${port}/cgi-bin/page`;
      const urls = fleet.machines.map(urlOf);
      const releases = rounds(4, 10);

      const first = await apply(1);
      expect(first.code, first.errors).toBe(0);
      for (const url of urls) await fleet.inSwitch("curl", "-sf", "--retry", "20", "--retry-all-errors", url);
      const seen = await underLoad(urls, async () => {
        for (let release = 2; release <= releases; release += 1) {
          const { code, errors } = await apply(release);
          expect(code, errors).toBe(release === broken ? 1 : 0);
          if (release === broken)
            expect(errors).toContain(`taken back before it began: ${namespace}/migrate has failed`);
          const serving = release === broken ? release - 1 : release;
          expect(await fleet.inSwitch("curl", "-s", urlOf("n2"))).toContain(`release ${serving}`);
        }
      });
      console.log(`${namespace}: ${seen.answered} requests were answered in ${releases} releases`);
      expect(seen.failures).toEqual([]);
      expect(seen.answered).toBeGreaterThan(0);

      // The same file again runs no migration.
      expect(await apply(releases)).toMatchObject({ code: 0 });
      const { runs } = await fleet.json<{ runs: Run[] }>("n1", "runs", "migrate", "-n", namespace);
      expect(runs.toSorted((a, b) => a.number - b.number).map(({ result }) => result)).toEqual(
        Array.from({ length: releases }, (_, at) => (at + 1 === broken ? "failed" : "ok")).slice(-runsKept),
      );
    },
  );

  test("a held update goes on when its apply is killed and its steward's machine dies", async () => {
    const file = join(fleet.directory, "held.yaml");
    const write = (release: number, wait: string): Promise<number> => {
      const shared = { image: fleet.image, env: { RELEASE: `${release}` } };
      const declarations = [
        { name: "web", ...shared, after: { migrate: "ended" } },
        { name: "migrate", ...shared, job: {}, command: ["sh", "-c", wait] },
      ];
      return Bun.write(file, declarations.map((one) => JSON.stringify(one)).join("\n---\n"));
    };
    await write(1, "exit 0");
    await fleet.text("n2", "apply", "-f", file, "--wait");
    const before = await fleet.inspect("n1", "web");

    await write(2, "until [ -e /go ]; do sleep 0.2; done");
    const killed = fleet.start("n2", "apply", "-f", file, "--wait");
    await waitFor("the update is held", async () => {
      return (await fleet.inspect("n1", "web")).heldUpdate !== undefined;
    });
    killed.kill("SIGKILL");
    await killed.exited;
    // The next apply takes its place, and begins no second run.
    await fleet.text("n2", "apply", "-f", file);

    const steward = await fleet.steward("n1", "web");
    const other = steward === "n1" ? "n2" : "n1";
    await fleet.lab("kill", steward);
    await waitFor("a successor holds the update", async () => {
      const { freshness, heldUpdate, templateHash } = await fleet.inspect(other, "web");
      expect(templateHash).toBe(before.templateHash);
      return (freshness.source === "steward" && heldUpdate !== undefined) || notYet(freshness.source);
    });
    await waitFor("the migration is let end", async () => {
      const { code, errors } = await fleet.on(other, "exec", "migrate", "--", "sh", "-c", ": > /go");
      return code === 0 || notYet(errors);
    });
    await waitFor("the update has happened", async () => {
      const { templateHash, replicas } = await fleet.inspect(other, "web");
      if (templateHash === before.templateHash) return notYet("the version before is wanted");
      return replicas.some((one) => one.templateHash === templateHash && one.ready) || notYet("not ready");
    });
    const { runs } = await fleet.json<{ runs: Run[] }>(other, "runs", "migrate");
    expect(runs.map(({ result }) => result)).toEqual(["ok", "ok"]);
  });
});
