/**
 * Every manifest of `examples/`, applied to one lab, whose registry mirrors docker.io.
 * The only change is that the alerts of `prometheus.yaml` do not wait; `examples/monitoring/alerts.test.ts` tests the waits.
 *
 * No image is the public one. Busybox, Prometheus, the node exporter and Redis are the real programs in Debian's versions.
 * PostgreSQL and Wiki.js are stand-ins: scripts that read the same variables and files, and listen on the same ports.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { innerPid, isAlive } from "../../src/lab/processes.ts";
import { defined } from "../../src/model/assert.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { examplePrograms, prometheusExample, pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import { canReplicate } from "./replicated-lab.ts";

const missing = [...missingTools(), ...examplePrograms.filter((program) => Bun.which(program) === null)];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const directory = join(import.meta.dir, "../../examples");
/** `nightly-copy.test.ts` runs these manifests, because their images are large. */
const backups = ["backups/mariadb.yaml", "backups/postgresql.yaml", "backups/sqlite.yaml"];
let fleet: Fleet;

async function apply(file: string): Promise<string> {
  let path = join(directory, file);
  if (file === "prometheus.yaml") {
    const impatient = (await prometheusExample(fleet)).replaceAll(/^( +for:) \w+$/gm, "$1 0s");
    writeFileSync((path = join(fleet.directory, file)), impatient);
  }
  return fleet.text("n1", "apply", "-f", path, "--wait", "--timeout", "2m");
}

/** Waits until the page, fetched from `localhost` on the machine, satisfies `isWanted`. */
const untilPage = (machine: string, page: string, isWanted: (text: string) => boolean): Promise<unknown> =>
  waitFor(`${page} on ${machine}`, async () => {
    const curl = ["curl", "--silent", "--show-error", "--max-time", "5", `http://localhost:${page}`];
    const text = await fleet.lab("exec", machine, "--", ...curl).catch(String);
    return isWanted(text) || notYet(text.slice(0, 1000));
  });

/** Waits until the query returns the given number of series, by default any. */
const untilFound = (machine: string, query: string, count = "> 0"): Promise<unknown> =>
  untilPage(machine, `9090/api/v1/query?query=${encodeURIComponent(`count(${query}) ${count}`)}`, (text) =>
    text.includes('"value"'),
  );

/** The check for each file after it is applied. */
const checks: Readonly<Record<string, () => Promise<unknown>>> = {
  "collector.yaml": async () => {
    const machines = fleet.containers("collector").map((one) => one.machine);
    expect(machines).toEqual([...fleet.machines]);
    await untilPage("n2", "9100/metrics", (text) => text.includes('nodename="n2"'));
  },
  "site.yaml": async () => {
    const seen = new Set<string>();
    await untilPage("n3", "8080/", (text) => {
      if (/^hello from site-\d\n$/.test(text)) seen.add(text);
      return seen.size === 3;
    });
    // PID 1 ignores the stop signal unless it has a handler, and each update would then wait for the stop
    // timeout.
    const first = defined(
      fleet.containers("site")[0]?.pids.find((pid) => innerPid(pid) === 1),
      "a first process",
    );
    process.kill(first, "SIGTERM");
    await waitFor("the site exits on its stop signal", () => !isAlive(first));
    await fleet.text("n2", "delete", "site", "--yes", "--wait");
  },
  "wiki.yaml": async () => {
    await untilPage("n3", "3000/", (text) => text === "the database wiki\n");
    for (const name of ["wiki", "wiki-db"]) {
      const shown = await fleet.text("n2", "inspect", name, "--manifest");
      expect(shown).toContain("muster-sealed:");
      expect(shown).not.toContain("change-me");
    }
  },
  "exclusive.yaml": async () => {
    await waitFor("billing logs its token", async () => {
      const { out, errors } = await fleet.on("n3", "logs", "billing");
      return /billing with token \d+/.test(out) || notYet(out + errors);
    });
    expect(fleet.containers("billing")).toHaveLength(1);
    expect(await fleet.text("n2", "inspect", "billing", "--manifest")).toContain("guarantee: exclusive");
  },
  "report.yaml": async () => {
    // At 02:30 Berlin time the scheduled run is active, and a second run is rejected.
    const begun = await waitFor("no scheduled run is active", async () => {
      const said = await fleet.on("n2", "runs", "begin", "report", "--wait");
      return said.errors.includes("is still active") ? notYet(said.errors) : said;
    });
    expect(begun.code, begun.errors).toBe(0);
    expect(await fleet.text("n3", "logs", "report")).toMatch(/report \d+, due \d+, try 1/);
  },
  "compose.yaml": async () => {
    let first = 0;
    await untilPage("n2", "8000/", (text) => (first = Number(/^visit (\d+)$/m.exec(text)?.[1])) > 0);
    await untilPage("n3", "8000/", (text) => Number(/^visit (\d+)$/m.exec(text)?.[1]) > first);
  },
  kubernetes: async () => {
    await untilPage("n3", "30080/", (text) => text === "hello from a ConfigMap\n");
    const version = async () =>
      (await fleet.client("n1").inspect({ namespace: "default", name: "greeter" })).templateHash;
    const [before, path] = [await version(), join(fleet.directory, "pages.yaml")];
    writeFileSync(
      path,
      readFileSync(join(directory, "kubernetes/pages.yaml"), "utf8").replace("hello", "bye"),
    );
    await fleet.text("n2", "apply", "-f", path, "--wait", "--timeout", "2m");
    await untilPage("n3", "30080/", (text) => text === "bye from a ConfigMap\n");
    expect(await version()).toBe(before);
  },
  // This check is last, because the first scrape takes several seconds.
  "prometheus.yaml": () =>
    untilPage("n2", "9090/api/v1/query?query=node_uname_info", (text) =>
      fleet.machines.every((machine) => text.includes(`"nodename":"${machine}"`)),
    ),
};

// `token-proxy.test.ts` runs `vm-operations/`. `programs.test.ts` runs `outages/`. `wasm.test.ts` runs `wasm/`.
// `mediawiki.test.ts` runs `mediawiki/`.
// `src/cli/addons/machines.test.ts` applies `cloud/`, which cannot run without a cloud account.
test("every manifest of examples/ has a check here", () => {
  const files = readdirSync(directory, { recursive: true, encoding: "utf8" });
  const manifests = files.filter(
    (file) =>
      /\.(ya?ml|json)$/.test(file) &&
      !/^(cloud|kubernetes|log-shipping|mediawiki|monitoring|outages|vm-operations|wasm)\//.test(file),
  );
  expect([...manifests, "kubernetes"].toSorted()).toEqual([...Object.keys(checks), ...backups].toSorted());
});

describe.skipIf(missing.length > 0 || !canReplicate("the examples"))("the examples", () => {
  const applied = new Map<string, Promise<string>>();
  beforeAll(async () => {
    // On lossy disks, the space that the wiki reserves costs the host nothing.
    fleet = await Fleet.up("ex", 3, { flags: ["--lossy-disks", "--metrics-listen", "[::]:9440"] });
    await pushExampleImages(fleet);
    // Apply all files at once to save time. Each file's test reports its failure.
    for (const file of Object.keys(checks)) applied.set(file, apply(file));
    const page = "mkdir /w; echo 'shop_orders 7' > /w/stats.txt; exec httpd -f -p 9100 -h /w";
    const shop = "run --name till -n shop --allow default/prometheus -l metrics=9100/stats.txt busybox:1.37";
    await Promise.all([
      Promise.allSettled(applied.values()),
      fleet.text("n1", ...shop.split(" "), "sh", "-c", page),
    ]);
  });
  afterAll(async () => fleet?.down());

  for (const [file, check] of Object.entries(checks))
    test(`${file} works as described`, async () => {
      await applied.get(file);
      await check();
    });

  test.each(backups)("%s is accepted", async (file) => {
    for (const name of ["restic-password", "db-password"])
      await fleet.withInput("n1", "sesame", "secret", "set", name, "-n", "shop");
    const { out } = await fleet.on("n1", "plan", "-f", join(directory, file));
    expect(out).toContain("plan: 3 to create, 0 to change");
  });

  test("Prometheus discovers machines and labelled replicas through /targets", async () => {
    await untilFound("n1", 'up{job="muster",instance=~"n[123]"} == 1', "== 3");
    await untilFound("n1", 'muster_build_info{node=~"n[123]",exported_node=""}', "== 3");
    await untilFound("n1", 'shop_orders{namespace="shop",deployment="till",replica="0"} == 7');
  });

  test("an alert fires when a machine loses power, and every dashboard query returns data", async () => {
    const home = fleet.containers("prometheus")[0]?.machine ?? "";
    const victim = home === "n1" ? "n2" : "n1";
    const run = (words: string): Promise<string> =>
      fleet.text(home, "run", "--wait", ...words.split(" "), fleet.image);
    // For the dashboard: one deployment fails over, and one has a lasting problem.
    await Promise.all([
      run(`--name moves --prefer node=${victim}`),
      run(`--name stays --constraint node=${victim}`),
    ]);
    await untilFound(home, 'absent(ALERTS{alertname="MusterMachineDead"})');
    await fleet.lab("kill", victim);
    await untilPage(home, "9090/api/v1/alerts", (text) =>
      new RegExp(`muster node forget ${victim}"},"state":"firing"`).test(text),
    );
    await untilFound(home, `up{job="muster",instance="${victim}"} == 0`);
    const dashboard: { panels: { targets: { expr: string }[] }[] } = JSON.parse(
      readFileSync(join(directory, "monitoring/dashboard.json"), "utf8"),
    );
    const queries = dashboard.panels.flatMap(({ targets }) =>
      targets.map(({ expr }) =>
        expr.replaceAll("$__rate_interval", "1m").replaceAll(/\$(namespace|deployment)/g, ".*"),
      ),
    );
    // This lab has no ingress. sim/observability/requests.test.ts covers the metrics of requests.
    const needsIngress = /muster_deployment_((requests|errors)_per_second|latency_(median|p95)_seconds)/;
    // Use one request, since each costs a process. The response names the queries without data.
    const empty = queries
      .filter((query) => !needsIngress.test(query))
      .map((query, at) => `label_replace(absent(count(${query})), "query", "${at}", "", "")`);
    await untilPage(home, `9090/api/v1/query?query=${encodeURIComponent(empty.join(" or "))}`, (text) =>
      text.includes('"result":[]'),
    );
  });
});
