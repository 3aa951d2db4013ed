/**
 * Tests of a proxy replica that follows the routes of a private deployment in another namespace, whose
 * replicas exit immediately on SIGTERM.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";

const python = "/usr/bin/python3";
const missing = [...missingTools(), ...(Bun.which(python) === null ? [python] : [])];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const image = "python:3.13-alpine";
const server = `import os, signal, socket
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
listener = socket.create_server(("::", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    with listener.accept()[0] as client: client.sendall(os.environ["V"].encode())`;

describe.skipIf(missing.length > 0)("routes", () => {
  let fleet: Fleet;
  async function apply(manifest: object): Promise<void> {
    const file = join(fleet.directory, "routes.json");
    await Bun.write(file, JSON.stringify({ image, ...manifest }));
    await fleet.text("n1", "apply", "--wait", "-f", file);
  }
  const web = (replicas: number, version: number, takesMs: number | undefined) =>
    apply({
      ...{
        namespace: "shop",
        name: "web",
        replicas,
        private: true,
        programs: takesMs === undefined ? {} : { proxy: { takesMs } },
      },
      ...{ command: ["python3", "-c", server], env: { V: version }, update: { watch: "0s" } },
      probes: { readiness: { tcp: 8080, period: "1s" } },
    });
  async function untilLogged(
    pattern: RegExp,
    times: number,
  ): Promise<{ log: string; found: readonly number[] }> {
    let [log, found] = ["", [0]];
    await waitFor(`the proxy logs ${pattern.source}`, async () => {
      const { out, errors } = await fleet.on("n1", "logs", "muster/proxy");
      log = out + errors;
      found = [...log.matchAll(pattern)].map(([, number]) => Number(number));
      return found.length >= times || notYet(log.slice(-1_000));
    });
    return { log, found };
  }

  beforeAll(async () => {
    fleet = await Fleet.shared("shop", "muster");
    const library = (await mustRun([python, "-c", "import os; print(os.path.dirname(os.__file__))"])).trim();
    const trees = readdirSync(library)
      .filter((name) => /\.py$|^(collections|email|encodings|http|json|lib-dynload|re|urllib)$/.test(name))
      .map((name) => join(library, name));
    await pushExampleImages(fleet, {
      [`library/${image}`]: { programs: { python3: python }, trees, settings: ["env=PYTHONHOME=/usr"] },
    });
  });
  afterAll(async () => {
    await fleet?.down();
  });

  test("a proxy that needs 300 ms loses no request in an update, and neither does one that needs 2.5 s", async () => {
    await web(3, 1, 300);
    const proxy = await Bun.file(join(import.meta.dir, "route-proxy.py")).text();
    await apply({ namespace: "muster", name: "proxy", api: "self", command: ["python3", "-c", proxy] });
    await untilLogged(/answer (1)/g, 20);
    await web(3, 2, 300);
    await untilLogged(/answer (2)/g, 20);
    const { log, found } = await untilLogged(/drained (\d+)/g, 3);
    console.log(`${log.match(/answer/g)?.length} requests; replicas drained for ${found.join(", ")} ms`);
    expect(log.match(/failed|cause.*/g)).toBeNull();
    expect(Math.min(...found)).toBeGreaterThanOrEqual(300);

    await web(2, 2, 2_500);
    const slow = await untilLogged(/drained (\d+)/g, 4);
    console.log(`with a slow proxy: ${slow.found[3]} ms`);
    expect(slow.log.match(/failed|cause.*/g)).toBeNull();
    expect(slow.found[3]).toBeGreaterThanOrEqual(2_500);
  });

  test("the proxy loses access once the deployment stops listing it", async () => {
    // This test's proxy ignores `gone`, so it keeps using its old addresses.
    const before = fleet.containers("web");
    expect(before).toHaveLength(2);
    await web(2, 2, undefined);
    // Require many failures in a row, because each machine blocks the proxy at a different moment.
    await untilLogged(/(cause: )(?![^]*answer)/g, 40);
    const answers = async () => (await untilLogged(/answer (2)/g, 1)).found.length;
    const answered = await answers();
    const failed = (await untilLogged(/(cause: )/g, 3)).found.length;
    await untilLogged(/(cause: )/g, failed + 3);
    expect(await answers()).toBe(answered);
    expect(fleet.containers("web")).toEqual(before);
  });
});
