/** Real agents with partial views: an ingress on selected machines, and a network partition. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { setCuts } from "../../src/lab/switch.ts";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import type { Fleet } from "./fleet.ts";
import { IngressLab, missingForIngress } from "./ingress-lab.ts";
import { linesOf, siteManifest, visitsDuring } from "./ingress/client-load.ts";

const missing = missingForIngress();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const host = "shop.example.org";

let lab: IngressLab;
let fleet: Fleet;
/** The machines in the order of their IDs. A leaf set has at most six machines on each side. */
let ring: readonly string[] = [];
const at = (index: number): string => defined(ring[index], "a machine");
const holdersOf = (name: string) => fleet.containers(name).map(({ machine }) => machine);

async function startLab(subject: string): Promise<void> {
  lab = await IngressLab.up(subject, 16, { viewSize: 10, flags: ["--failure-timeout-factor", "5"] });
  fleet = lab.fleet;
  ring = (await fleet.nodes("n1")).toSorted((a, b) => (a.id < b.id ? -1 : 1)).map(({ name }) => name);
}

async function label(role: string, machines: readonly string[]): Promise<void> {
  for (const machine of machines) await fleet.text(at(4), "node", "label", machine, `role=${role}`);
}

/** Repeats a command until it succeeds with matching output. */
const untilPrints = (pattern: RegExp, machine: string, ...words: readonly string[]): Promise<string> =>
  waitFor(`${words.join(" ")} on ${machine} prints ${pattern}`, async () => {
    const { code, out, errors } = await fleet.on(machine, ...words);
    return code === 0 && pattern.test(out) ? out : notYet(out + errors);
  });

describe.if(isLong && missing.length === 0)("an ingress on two of 16 machines", () => {
  const edges = () => [at(0), at(1)];
  const applySite = async (version: number) =>
    lab.apply({ ...(await siteManifest([host], version)), replicas: 2, place: { on: ["role=web"] } }, at(12));
  const untilRouted = (machine: string, version: number) =>
    waitFor(`${machine} routes to version ${version}`, async () => {
      const { out, errors } = await lab.curlAt(machine, `https://${host}/`);
      return out.includes(`"version":"${version}"`) || notYet(out + errors);
    });

  beforeAll(() => startLab("edges"));
  afterAll(async () => lab?.down());

  test("the labelled machines get one certificate, and route to backends opposite them on the ring", async () => {
    await Promise.all([lab.pushProxy(), lab.point(host, edges())]);
    await label("edge", edges());
    await label("web", [at(8), at(9)]);
    const parameters = ["mail=ann@example.org", ...lab.authorityParameters];
    const manifest = Bun.YAML.parse(await fleet.text(at(4), "add", "ingress", ...parameters, "--manifest"));
    await lab.apply({ ...Object(manifest), place: { everywhere: true, on: ["role=edge"] } }, at(4));
    await applySite(1);
    await lab.untilServed(host, edges());
    for (const machine of edges()) await untilRouted(machine, 1);
    expect(await lab.authorityCounts()).toMatchObject({ certificates: 1 });
    expect((await lab.curlAt(at(5), `https://${host}/`)).code).not.toBe(0);
    await untilPrints(/shop\.example\.org/, at(7), "ingress");
  });

  test("no request fails during a rolling update", async () => {
    const { failures, versions } = await visitsDuring(lab, { host, machines: edges() }, () => applySite(2));
    expect(linesOf(failures)).toEqual([]);
    expect(versions).toContain("2");
  });

  test("no request fails while a drain moves a backend to a new machine", async () => {
    await label("web", [at(7)]);
    const { failures } = await visitsDuring(lab, { host, machines: edges() }, async () => {
      await fleet.text(at(12), "node", "drain", at(9));
      await waitFor("the backend has moved", () => !holdersOf("web").includes(at(9)));
    });
    expect(linesOf(failures)).toEqual([]);
  });

  test("the ingress routes to the replacements of backends whose machines lose power", async () => {
    await label("web", [at(10)]);
    for (const machine of new Set(holdersOf("web"))) {
      await fleet.lab("kill", machine);
      await waitFor("two backends run", () => holdersOf("web").length === 2);
      for (const edge of edges()) await untilRouted(edge, 2);
    }
  });

  test("a machine that gets the label later serves the same certificate", async () => {
    await label("edge", [at(2)]);
    await lab.untilServed(host, [...edges(), at(2)]);
    await untilRouted(at(2), 2);
  });
});

describe.if(isLong && missing.length === 0)("a partition of 16 machines into 6 and 10", () => {
  /** The small side is contiguous on the ring, so some directory records have all their copies on one side. */
  const sides = () => [ring.slice(0, 6), ring.slice(6)] as const;
  const [small, large] = [() => at(2), () => at(11)];
  const apply = (machine: string, manifest: object) =>
    lab.apply({ image: fleet.image, ...manifest }, machine);
  const on = (machine: string) => ({ place: { on: [`node=${machine}`] } });
  const setSecret = async (machine: string, value: string) =>
    expect(await fleet.withInput(machine, value, "secret", "set", "word")).toMatchObject({ code: 0 });
  /** Requests the secret from `web` by name, in the client replica on this machine. */
  const untilServed = (machine: string, word: RegExp) =>
    untilPrints(
      ...([word, machine, "exec", `client-${machine}`, "--"] as const),
      ...["busybox", "timeout", "5", "busybox", "wget", "-qO-", "http://web/word"],
    );
  let database: unknown;

  beforeAll(() => startLab("split"));
  afterAll(async () => lab?.down());

  test("services with a secret and a volume run before the partition", async () => {
    await label("web", [at(3), at(9), at(10)]);
    // The first secret creates a store, which a new fleet refuses until its routing tables are complete.
    await waitFor("the fleet accepts a secret", async () => {
      const { code, errors } = await fleet.withInput(small(), "first", "secret", "set", "word");
      return code === 0 || notYet(errors);
    });
    await apply(large(), {
      ...{ name: "web", replicas: 3, ports: ["80"], place: { on: ["role=web"] }, stopTimeout: "1s" },
      command: ["httpd", "-f", "-p", "80", "-h", "/www"],
      files: [{ path: "/www/word", from: "word" }],
    });
    await apply(large(), { name: "db", mounts: ["data:/data"], ...on(at(1)) });
    await fleet.text(large(), "exec", "db", "--", "sh", "-c", "echo kept >/data/row");
    database = fleet.containers("db")[0]?.container;
    for (const machine of [small(), large()]) {
      await apply(machine, { name: `client-${machine}`, ...on(machine) });
      await untilServed(machine, /first/);
    }
  });

  test("both sides list and reach their own replicas", async () => {
    const [few, many] = sides();
    const cuts = few.flatMap((a) => many.map((b) => [Number(a.slice(1)), Number(b.slice(1))] as const));
    await setCuts({ namespace: `muster-${fleet.name}-sw` }, cuts, true);
    for (const machine of [large(), small()]) {
      await untilPrints(/ [1-9]\d* dead/, machine, "status");
      await untilPrints(/ web +\d/, machine, "ps");
      await untilServed(machine, /first/);
    }
    await waitFor(
      "the large side runs all replicas",
      () => holdersOf("web").filter((machine) => many.includes(machine)).length === 3,
    );
  });

  test("the large side runs a new job", async () => {
    await apply(large(), { name: "job", job: {}, command: ["echo", "done"] });
    await untilPrints(/done/, large(), "logs", "job");
  });

  test("after the network heals, the sides merge and the replica with the volume has not restarted", async () => {
    await fleet.lab("heal");
    for (const machine of [small(), large()]) {
      await fleet.untilListed(machine, ring.toSorted());
      await fleet.untilExactly(machine, "web", 3);
      await untilPrints(/(^default .* ok.*\n){5}/m, machine, "ps");
    }
    await untilPrints(/kept/, large(), "exec", "db", "--", "cat", "/data/row");
    expect<unknown>(fleet.containers("db").map(({ container }) => container)).toEqual([database]);
    await setSecret(large(), "second");
    for (const machine of [small(), large()]) await untilServed(machine, /second/);
  });

  test("a machine that was off during node forget reads a secret that was set afterwards", async () => {
    const [lost, away] = [at(14), at(3)];
    await fleet.lab("kill", lost, away);
    await untilPrints(/is forgotten/, large(), "node", "forget", lost, "--yes");
    await fleet.lab("start", away);
    await fleet.untilListed(large(), ring.filter((machine) => machine !== lost).toSorted());
    await setSecret(small(), "third");
    await apply(large(), { name: "reader", files: [{ path: "/word", from: "word" }], ...on(away) });
    await untilPrints(/third/, large(), "exec", "reader", "--", "cat", "/word");
  });
});
