/** Tests that switch encryption machine by machine, with long-lived connections. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import type { NetworkView } from "../../src/model/network/network-views.ts";
import { wireguardPrograms } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";
import { Requests } from "./requests.ts";

const wireguard = wireguardPrograms().filter((program) => Bun.which(program) === null);
const missing = [...missingTools(), ...wireguard, (await missingRelease()) ?? []].flat();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

/** Serves HTTP, and echoes on port 7. */
const server = ["/bin/sh", "-c", "httpd -p 80 -h /etc; exec nc -ll -p 7 -e /bin/cat"];
/** Repeatedly sends more than one packet's worth over one connection, until stdin closes. */
const talk = `line=$(printf %4000s x); exec 3<>"/dev/tcp/$0/7" || exit 1
while read -t 0.05; [ $? -gt 128 ]; do
  echo "$line" >&3; IFS= read -r -t 20 back <&3 && [ "$back" = "$line" ] || exit 1
done; echo whole`;

const wall = "table inet wall { chain in { type filter hook input priority 0; udp dport 51820 drop; }; }";

describe.skipIf(missing.length > 0)("encryption", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-e2e-encryption-"));
  const machines = ["n1", "n2", "n3"];
  let fleet: Fleet;
  type Setting = "auto" | "on" | "off";
  /** Returns a wrapper that starts an agent with this encryption setting. */
  const agentWith = (encryption: Setting, program = binaryPath): string => {
    const path = join(directory, `${encryption}-${program === binaryPath ? "new" : "old"}`);
    writeFileSync(path, `#!/bin/sh\nMUSTER_ENCRYPTION=${encryption} exec ${program} "$@"\n`);
    chmodSync(path, 0o755);
    return path;
  };
  const restart = async (machine: string, encryption: Setting): Promise<void> => {
    await fleet.lab("kill-agent", machine);
    await fleet.lab("start-agent", machine, "--program", agentWith(encryption));
  };
  const untilWarned = (names: readonly string[]) =>
    waitFor(`ps warns of ${names.join() || "no machine"}`, async () => {
      const { out, errors } = await fleet.on("n1", "ps");
      const warned = [...(out + errors).matchAll(/traffic from (n\d) .* is still unencrypted/g)].map(
        ([, name = ""]) => name,
      );
      return warned.toSorted().join() === names.join() || notYet(out + errors);
    });
  const untilNetwork = (what: string, isSo: (view: NetworkView) => boolean) =>
    waitFor(what, async () => {
      const view = await fleet.json<NetworkView>("n1", "net");
      return isSo(view) || notYet(JSON.stringify(view.nodes));
    });
  const networkOf = (replica: number): string => {
    const container = fleet.containers("web").find((one) => one.replica === replica);
    return `--net=/proc/${defined(container?.pids[0], `replica ${replica}`)}/ns/net`;
  };
  const addressOf = async (replica: number): Promise<string> => {
    const said = await mustRun(["nsenter", networkOf(replica), "ip", "-6", "-o", "address", "show", "eth0"]);
    return defined(/inet6 (fd[0-9a-f:]+)/.exec(said)?.[1], "its address");
  };

  beforeAll(async () => {
    const old = agentWith("off", await buildRelease());
    fleet = await Fleet.up("e2ecrypt", 3, {
      programs: Object.fromEntries(machines.map((machine) => [machine, old])),
    });
    // The blocked port keeps the paths plain after the upgrade, also on a kernel with WireGuard.
    for (const machine of machines) await fleet.lab("exec", machine, "--", "nft", wall);
    await fleet.text(
      "n1",
      "run",
      "--name",
      "web",
      "--replicas",
      "3",
      "-p",
      "8080:80",
      fleet.image,
      ...server,
    );
    await fleet.untilExactly("n1", "web", 3);
  });
  afterAll(async () => {
    await fleet?.down();
    rmSync(directory, { recursive: true });
  });

  test("an upgraded fleet keeps its plain paths with a warning, and encrypts them without losing traffic", async () => {
    await untilNetwork("the machines are joined", ({ nodes }) =>
      nodes.every(({ block }) => block !== undefined),
    );
    const urls = [1, 2, 3].map((number) => `http://10.99.0.${number}:8080/hostname`);
    // A replica without a probe counts as running before it listens, and the machines publish its port a
    // moment later.
    for (const url of urls) {
      const heard = new Set<string>();
      await waitFor(`all replicas respond at ${url}`, async () => {
        await fleet.inSwitch("curl", "-fsS", "--max-time", "2", url).then(
          (name) => heard.add(name),
          () => heard.clear(),
        );
        return heard.size === 3 || notYet([...heard].join());
      });
    }
    const addresses = await Promise.all([1, 2].map(addressOf));
    const kept = addresses.map((address) =>
      Bun.spawn(["nsenter", networkOf(0), "bash", "-c", talk, address], {
        stdio: ["pipe", "pipe", "inherit"],
      }),
    );
    const requests = new Requests(fleet, urls);
    for (const machine of machines) await restart(machine, "auto");
    await untilWarned(machines);
    for (const machine of machines) {
      await fleet.lab("exec", machine, "--", "nft", "delete table inet wall");
      await restart(machine, "on");
    }
    await untilNetwork("all traffic is encrypted", ({ nodes }) =>
      nodes.every(({ encryption }) => encryption === "wireguard"),
    );
    await untilWarned([]);
    const { answered, failures } = await requests.end();
    expect(failures).toEqual([]);
    expect(answered).toBeGreaterThanOrEqual(100);
    for (const connection of kept) {
      await connection.stdin.end();
      expect(await new Response(connection.stdout).text()).toBe("whole\n");
    }
  });

  test("only the path between two machines with encryption off becomes plain", async () => {
    const untilPlain = (expected: string) =>
      untilNetwork(`the plain paths are ${expected}`, ({ nodes }) => {
        const paths = nodes.flatMap(({ nodeName, plain = [] }) =>
          plain.map(({ peer }) => `${nodeName}>${peer}`),
        );
        return (
          paths.join() === expected &&
          nodes.filter(({ roundTripMs }) => roundTripMs !== undefined).length === 2
        );
      });
    await restart("n3", "off");
    await untilPlain("");
    await restart("n2", "off");
    await untilPlain("n2>n3,n3>n2");
    const address = await addressOf(2);
    for (const replica of [0, 1])
      await waitFor("the replica is reachable", async () => {
        const asked = ["curl", "-sS", "--max-time", "2", `http://[${address}]/hostname`];
        const { out, errors } = await run(["nsenter", networkOf(replica), ...asked]);
        return out.trim() === "web-2" || notYet(`${out}${errors}`);
      });
  });
});
