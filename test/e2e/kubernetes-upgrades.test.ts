/** Helm releases of a web application with PostgreSQL: upgrades under load, failing versions, and a failover. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { canRun } from "../integration/machine-needs.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { databaseImage, databasePrograms } from "./database-image.ts";
import { pushExampleImages } from "./example-images.ts";
import { release, type Values } from "./guestbook-chart.ts";
import { addressOf, IngressLab, missingForIngress } from "./ingress-lab.ts";
import { canReplicate, continuesWithout, labOf, untilContinued } from "./replicated-lab.ts";
import { drainOnTerm, Requests } from "./requests.ts";

const needs = [...missingForIngress(), ...missingKubernetesClients(), ...databasePrograms];
const host = "book.example.org";

describe.skipIf(!isLong || !canRun("Helm upgrades", needs))("Helm upgrades", () => {
  let lab: IngressLab;

  /** Runs a command with its own API server, which has finished its reconciliations when this returns. */
  async function run(command: readonly string[], machine = "n1") {
    const api = new KubernetesApi(labOf(lab.fleet).socketOf(machine));
    return api.run(command).finally(() => api.close());
  }

  async function helm(...args: Parameters<typeof release>): Promise<void> {
    const { code, errors } = await run(["helm", ...release(...args)]);
    expect(code, errors).toBe(0);
  }

  /** Installs the chart, and returns the page's URL on each machine once all of them serve it. */
  async function install(namespace: string, values: Values): Promise<readonly string[]> {
    await helm("install", namespace, { image: "guestbook:1", replicas: 2, prelude: drainOnTerm, ...values });
    const urls = lab.fleet.machines.map((one) => `http://${addressOf(one)}:${values["nodePort"] ?? 80}/`);
    await untilPage(urls, "hello 1");
    return urls;
  }

  async function untilPage(urls: readonly string[], page: string): Promise<void> {
    for (const url of urls)
      await waitFor(`${url} shows "${page}"`, async () => {
        const { out, errors } = await lab.curl("--header", `Host: ${host}`, url);
        return out === page || notYet(out + errors);
      });
  }

  /** Expects every request during `action` to succeed, and returns their number. */
  async function underLoad(urls: readonly string[], action: () => Promise<void>): Promise<number> {
    const clients = urls.map((url) => new Requests(lab.fleet, [url], host));
    const end = () => Promise.all(clients.map((client) => client.end()));
    const results = await action().finally(end).then(end);
    const answered = results.reduce((sum, result) => sum + result.answered, 0);
    const failures = results.flatMap((result) => result.failures);
    console.log(`${answered} requests succeeded, and ${failures.length} failed`);
    expect(failures).toEqual([]);
    return answered;
  }

  async function countVisits(namespace: string, machine = "n1"): Promise<number> {
    const exec = ["kubectl", "exec", "-n", namespace, "deployment/db", "--"];
    return waitFor("PostgreSQL responds", async () => {
      const { code, out, errors } = await run(
        [...exec, "psql", "-Atc", "SELECT count(*) FROM visits"],
        machine,
      );
      return code === 0 ? Number(out) : notYet(errors);
    });
  }

  beforeAll(async () => {
    lab = await IngressLab.up("helm", 3, { productionTimers: false });
    const images = { "library/guestbook:1": databaseImage(["postgresql"]) };
    await Promise.all([lab.pushProxy(), lab.point(host), pushExampleImages(lab.fleet, images)]);
  });
  afterAll(async () => lab?.down());

  test("a changed Secret and Deployment make one update, and the Ingress loses no request", async () => {
    const { fleet } = lab;
    await fleet.text(
      "n1",
      "add",
      "ingress",
      "mail=ann@example.org",
      ...lab.authorityParameters,
      "--timeout=5m",
    );
    const urls = await install("shop", { database: true, host });
    const [visits, database] = [await countVisits("shop"), fleet.containers("db")[0]?.container];
    const answered = await underLoad(urls, () =>
      helm("upgrade", "shop", { greeting: "welcome", version: 2 }),
    );
    expect(await countVisits("shop")).toBe(visits + answered);
    expect((await lab.curl(`http://${host}/`)).out).toBe("welcome 2");
    const { out } = await run("kubectl rollout history deployment/web -n shop".split(" "));
    expect(out.match(/^\d+/gm), out).toHaveLength(2);
    const events = await fleet.text("n1", "events", "shop/web");
    expect(events.match(/ replacing /g), events).toHaveLength(2);
    expect(fleet.containers("db")[0]?.container).toBe(database);
  });

  test("a version that crashes for 30 s and then runs is rolled out", async () => {
    const urls = await install("slow", { nodePort: 30_001 });
    await underLoad(urls, () => helm("upgrade", "slow", { version: 2, crashSeconds: 30 }));
    for (const url of urls) expect((await lab.curl(url)).out).toBe("hello 2");
    const { replicas } = await lab.fleet.inspect("n1", "slow/web");
    expect(replicas.filter(({ ready, restarts }) => ready && restarts > 0)).toHaveLength(2);
  });

  test("a version that never runs fails the upgrade, while the old replicas serve", async () => {
    const urls = await install("broken", { nodePort: 30_002 });
    await underLoad(urls, async () => {
      const values = { version: 2, prelude: "exit 1", progressDeadlineSeconds: 15 };
      const { code, errors } = await run(["helm", ...release("upgrade", "broken", values)]);
      expect([code, errors]).toEqual([1, expect.stringMatching(/UPGRADE FAILED.*Failed/s)]);
      for (const url of urls) expect((await lab.curl(url)).out).toBe("hello 1");
      // Helm reuses the values of the last successful revision.
      await helm("upgrade", "broken", { version: 3 });
    });
    for (const url of urls) expect((await lab.curl(url)).out).toBe("hello 3");
  });

  test.skipIf(!canReplicate("replicated claims"))("a replicated claim fails over with its data", async () => {
    const { fleet } = lab;
    await install("default", { database: true, storageClass: "replicated", nodePort: 30_003 });
    await untilContinued(
      fleet,
      async ({ primary, secondary }) => {
        const urls = [`http://${addressOf(secondary)}:30003/`];
        await untilPage(urls, "hello 1");
        const visits = await countVisits("default");
        await labOf(fleet).kill(primary);
        const continues = await continuesWithout(fleet, primary, "volume--db");
        if (continues) {
          expect(await countVisits("default", secondary)).toBe(visits);
          await untilPage(urls, "hello 1");
        }
        await lab.start(primary);
        return continues;
      },
      "volume--db",
    );
  });
});
