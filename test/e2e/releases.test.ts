/**
 * Tests of repeated releases of a wiki and its database under load, each with a migration. The third
 * migration is broken.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { runsKept, type Run } from "../../src/model/jobs/job.ts";
import { rounds } from "../rounds.ts";
import { missingTools, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { drainOnTerm, Requests } from "./requests.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const broken = 3;
const serve = ["sh", "-c", `${drainOnTerm}; httpd -f -p 80 -h /www & wait`];

/** The database has one file per applied schema. A page fails unless the schema of its own release exists. */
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
  // With the default threshold, three late probes on a busy machine would take the database out of service.
  const probes = { readiness: { tcp: 80, period: "200ms", timeout: "200ms", failureThreshold: 100 } };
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
    fleet = await Fleet.shared("manifests", "compose");
  });
  afterAll(async () => fleet?.down());

  test.concurrent.each(forms)(
    "from $namespace: no request fails, and the previous version keeps serving when a migration fails",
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
      const requests = new Requests(fleet, urls);
      try {
        for (let release = 2; release <= releases; release += 1) {
          const { code, errors } = await apply(release);
          expect(code, errors).toBe(release === broken ? 1 : 0);
          if (release === broken)
            expect(errors).toMatch(
              new RegExp(`cancelled: (run \\d+ of the job )?${namespace}/migrate failed`),
            );
          const serving = release === broken ? release - 1 : release;
          expect(await fleet.inSwitch("curl", "-s", urlOf("n2"))).toContain(`release ${serving}`);
        }
      } finally {
        await requests.end();
      }
      const seen = await requests.end();
      console.log(`${namespace}: ${seen.answered} requests were answered in ${releases} releases`);
      expect(seen.failures).toEqual([]);

      // Applying the same file again runs no migration.
      expect(await apply(releases)).toMatchObject({ code: 0 });
      const { runs } = await fleet.json<{ runs: Run[] }>("n1", "runs", "migrate", "-n", namespace);
      expect(runs.toSorted((a, b) => a.number - b.number).map(({ result }) => result)).toEqual(
        Array.from({ length: releases }, (_, at) => (at + 1 === broken ? "failed" : "ok")).slice(-runsKept),
      );
    },
  );
});
