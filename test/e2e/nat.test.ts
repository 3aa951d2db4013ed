/**
 * Tests of a fleet in which n1 and n2 are reachable, and n3 and n4 are behind separate routers. The tests
 * break their direct path and kill their relay. The long run adds random ports, agent restarts, power cuts
 * and blocked UDP.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, run } from "./binary.ts";
import { Fleet, retried } from "./fleet.ts";

const isRunnable = missingTools().length === 0 && canRun("machines behind NAT", ["wg", "wireguard-go"]);
/** Each of these machines runs the deployment `on-NAME`. */
const hosts = ["n1", "n3", "n4"];
const pairs = hosts.flatMap((from) => hosts.filter((to) => to !== from).map((to) => [from, to] as const));
let fleet: Fleet;

async function startFleet(randomPorts: boolean): Promise<void> {
  fleet = await Fleet.up("e2enat", 4, { nat: ["n3", "n4"], randomPorts });
  for (const home of ["n3", "n4"]) await untilTaints(home, []);
  await Promise.all(
    hosts.map((host) => deploy(`on-${host}`, "--constraint", `node=${host}`, "-p", `808${host[1]}:80`)),
  );
}

async function deploy(name: string, ...flags: readonly string[]): Promise<void> {
  const server = ["/bin/sh", "-c", `echo ${name} started; exec httpd -f -p 80 -h /`];
  await fleet.text("n1", "run", "--name", name, ...flags, fleet.image, ...server);
  await fleet.untilExactly("n1", name, 1);
}

function untilTaints(machine: string, wanted: readonly string[]): Promise<boolean> {
  return waitFor(`${machine} has the taints [${wanted.join()}]`, async () => {
    const node = (await fleet.nodes("n1")).find(({ name }) => name === machine);
    return (
      (node?.status === "alive" && (node.taints ?? []).join() === wanted.join()) ||
      notYet(JSON.stringify(node))
    );
  });
}

/** Waits until the path from n3 to n4 matches, and returns `punched` or the relay's name. */
function untilPath(wanted: RegExp): Promise<string> {
  return waitFor(`the path from n3 to n4 matches ${wanted}`, () =>
    fleet
      .client("n3")
      .network("node")
      .then(({ nodes: [own] }) => {
        const path = own?.paths?.find(({ nodeName }) => nodeName === "n4");
        const found = path?.relayName ?? path?.kind ?? "";
        return wanted.test(found) ? found : notYet(JSON.stringify(own));
      }, retried),
  );
}

/** Returns the command prefix that enters the replica on `host`, without help from an agent. */
function enter(host: string): readonly string[] {
  const pid = defined(fleet.containers(`on-${host}`)[0]?.pids[0], `the replica on ${host}`);
  return ["nsenter", "--target", `${pid}`, "--net", "--mount", "--root", "/bin/busybox"];
}

/** Waits until one replica downloads a file of many packets from another, by name. */
function untilDownload(from: string, to: string): Promise<boolean> {
  return waitFor(`the replica on ${from} reaches the replica on ${to}`, async () => {
    const ran = await run([
      "timeout",
      "10",
      ...enter(from),
      "wget",
      "-qO",
      "/dev/null",
      `http://on-${to}/bin/busybox`,
    ]);
    return ran.code === 0 || notYet(JSON.stringify(ran));
  });
}

function untilPublishedPort(machine: number): Promise<string> {
  const url = `http://10.99.0.${machine}:8083/etc/hostname`;
  return waitFor(`${url} responds`, () =>
    fleet.inSwitch("curl", "-fsS", "--max-time", "2", url).catch((error: unknown) => notYet(String(error))),
  );
}

const containersAtHome = (): readonly string[] =>
  ["on-n3", "on-n4"].flatMap((name) => fleet.containers(name).map(({ container }) => container));

function testAllDirections(): void {
  test("requests by name work in all directions", async () => {
    for (const [from, to] of pairs) await untilDownload(from, to);
  });

  test("logs and exec work in all directions", async () => {
    for (const [from, to] of pairs) {
      expect(await fleet.text(from, "logs", `on-${to}`)).toContain(`on-${to} started`);
      expect(await fleet.text(from, "exec", `on-${to}`, "--", "/bin/cat", "/etc/hostname")).toContain(
        `on-${to}`,
      );
    }
  });

  test("a published port on a reachable machine serves a replica at home", async () => {
    expect(await untilPublishedPort(2)).toContain("on-n3");
  });
}

function testAgentRestarts(machines: readonly string[]): void {
  test.if(isLong)("agent restarts lose no packet between the homes, and move no replica", async () => {
    const before = containersAtHome();
    const { replicas } = await fleet.client("n3").resolve("on-n4", "default");
    const ping = [...enter("n3"), "ping", "-c1", "-W30", defined(replicas[0], "a replica").ipv4];
    const restarted = new AbortController();
    const codes = new Set<number>();
    const pinging = (async () => {
      while (!restarted.signal.aborted) codes.add((await run(ping)).code);
    })();
    try {
      for (const machine of machines) {
        await fleet.lab("kill-agent", machine);
        await fleet.lab("start-agent", machine);
        await fleet.untilAllAlive();
        await untilPath(/./);
      }
    } finally {
      restarted.abort();
      await pinging;
    }
    expect([...codes]).toEqual([0]);
    expect(containersAtHome()).toEqual(before);
  });
}

describe.if(isRunnable)("machines behind NAT", () => {
  beforeAll(() => startFleet(false));
  afterAll(() => fleet?.down());

  testAllDirections();

  test("the homes get a punched path, which net and its trace show", async () => {
    await untilPath(/punched/);
    await untilDownload("n3", "n4");
    for (const [words, wanted] of [
      [["net"], "paths from n3: direct to n1, n2; punched to n4\n"],
      [["net", "trace", "on-n3/0", "on-n4"], "the outbound-only machine (punched) replied"],
    ] as const)
      await waitFor(`${words.join(" ")} shows the path`, async () => {
        const { out } = await fleet.on("n1", ...words);
        return out.includes(wanted) || notYet(out);
      });
  });

  testAgentRestarts(["n3", "n4"]);

  test("a broken punched path falls back to a relay", async () => {
    await fleet.lab("exec", "r3", "--", "nft", "insert rule ip router forward ip daddr 10.99.0.4 drop");
    await untilPath(/^n[12]$/);
    await untilDownload("n3", "n4");
  });

  test("a killed relay is replaced, and no replica at home moves", async () => {
    const before = containersAtHome();
    const relay = await untilPath(/^n[12]$/);
    await fleet.lab("kill", relay);
    await fleet.untilDead("n3", relay);
    await untilPath(relay === "n1" ? /n2/ : /n1/);
    await untilDownload("n3", "n4");
    expect(containersAtHome()).toEqual(before);
  });
});

describe.if(isRunnable && isLong)("machines behind NAT with random ports", () => {
  beforeAll(() => startFleet(true));
  afterAll(() => fleet?.down());

  testAllDirections();
  testAgentRestarts(["n1", "n2", "n3", "n4"]);

  test("net names the relay between the homes", async () => {
    const relay = await untilPath(/^n[12]$/);
    expect(await fleet.text("n1", "net")).toContain(`through ${relay} to n4`);
  });

  test("a rebooted reachable machine reaches the homes again", async () => {
    await fleet.lab("kill", "n2");
    await fleet.lab("start", "n2");
    const startedAt = performance.now();
    expect(await untilPublishedPort(2)).toContain("on-n3");
    console.log(`served ${Math.round(performance.now() - startedAt)} ms after the boot`);
  });

  test("after a power cut at home, the replica runs elsewhere, and the machine can return", async () => {
    await deploy("mobile", "--prefer", "node=n4");
    expect(fleet.containers("mobile")).toMatchObject([{ machine: "n4" }]);
    const cutAt = performance.now();
    await fleet.lab("kill", "n4");
    await fleet.untilExactly("n1", "mobile", 1);
    console.log(`replaced ${Math.round(performance.now() - cutAt)} ms after the power cut`);
    await fleet.lab("start", "n4");
    await fleet.untilExactly("n1", "on-n4", 1);
    await untilDownload("n3", "n4");
  });

  test("a home without UDP is tainted and runs a job that tolerates the taint, until UDP returns", async () => {
    const block =
      "table ip block { chain udp_out { type filter hook forward priority -1; ip protocol udp drop; }; }";
    await fleet.lab("exec", "r4", "--", "nft", block);
    await untilTaints("n4", ["no-overlay"]);
    expect(await fleet.text("n1", "net")).toMatch(/^n4: .*no-overlay: .*allow outbound UDP here/m);
    const place = { on: ["node=n4"], tolerate: ["no-overlay"] };
    const job = {
      name: "report",
      image: fleet.image,
      command: ["/bin/sh", "-c", "echo done"],
      job: {},
      place,
    };
    expect(await fleet.withInput("n1", JSON.stringify(job), "apply", "-f", "-", "--wait")).toMatchObject({
      code: 0,
    });
    await fleet.lab("exec", "r4", "--", "nft", "delete table ip block");
    await untilTaints("n4", []);
  });

  test("a home without WireGuard is tainted, and net names the cause", async () => {
    const wg = Bun.which("wg") ?? "";
    const program = join(fleet.directory, "without-wg");
    writeFileSync(
      program,
      `#!/bin/sh\n[ ! -x ${wg} ] || mount --bind /dev/null ${wg}\nexec ${binaryPath} "$@"\n`,
      { mode: 0o755 },
    );
    await fleet.lab("kill-agent", "n4");
    await fleet.lab("start-agent", "n4", "--program", program);
    // The WireGuard device outlives the agent, but not the machine.
    await fleet.lab("kill", "n4");
    await fleet.lab("start", "n4");
    await untilTaints("n4", ["no-overlay"]);
    expect(await fleet.text("n1", "net")).toContain("needs WireGuard, but wg is not installed");
    await fleet.lab("exec", "n4", "--", "umount", wg);
    await fleet.lab("kill-agent", "n4");
    await fleet.lab("start-agent", "n4", "--program", binaryPath);
    await untilTaints("n4", []);
  });

  test("two machines behind one router use their private addresses", async () => {
    const script = (machine: string, ...lines: readonly string[]) =>
      fleet.lab("exec", machine, "--", "sh", "-ec", lines.join("\n"));
    await script("r4", `ip link set lan down name lan2 netns muster-${fleet.name}-r3`);
    await script(
      "r3",
      "ip addr add 192.168.2.1/24 dev lan2",
      "ip link set lan2 up",
      "nft add rule ip router forward iifname lan2 accept",
      "nft add rule ip router forward ct state established accept",
    );
    await script(
      "n4",
      "ip -4 addr flush dev eth0",
      "ip addr add 192.168.2.2/24 dev eth0",
      "ip route add default via 192.168.2.1",
    );
    await untilPath(/punched/);
    await fleet.untilExactly("n1", "on-n4", 1);
    await untilDownload("n3", "n4");
  });
});
