/**
 * Crosses each kind of client with each kind of listener in a lab, over IPv4 and IPv6, and compares the results with
 * access/table.ts. The tests build on each other: they repeat the table with ufw, with ufw and Docker, and with Docker.
 * n1 runs the servers, n2 has the floating IPs, and n3 has only public addresses. The switch holds the outside clients.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { readPid } from "../../src/lab/lab-file.ts";
import { pathInMachine } from "../../src/lab/machine.ts";
import { switchAddress4, switchAddress6 } from "../../src/lab/switch.ts";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { daemonPrograms } from "../integration/test-daemon.ts";
import { notYet, waitFor } from "../wait-for.ts";
import * as deployments from "./access/deployments.ts";
import { firewallAdvice, startDocker, ufwProgram, withUfw } from "./access/firewalls.ts";
import { cellsOf, differences, sendProbes, type Cell, type Source, type Target } from "./access/sweep.ts";
import { addresses, hostProcess, listenersOf, row, type Listener } from "./access/table.ts";
import { binaryPath, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { untilOneHolder } from "./floating-lab.ts";

const machines = ["n1", "n2", "n3"] as const;
const outsiders = {
  "a public client": { client: "public", from: ["198.51.100.7", "2001:db8::7"] },
  "a private client": { client: "private", from: ["192.168.7.7", "fd00:7::7"] },
  "a Tailscale client": { client: "private", from: ["100.64.0.7", "fd7a:115c:a1e0::7"] },
} as const;
const targets: readonly Target[] = Object.entries(addresses).flatMap(([name, list]) =>
  list.map((address) => ({ machine: name === "floating" ? "n2" : name, address })),
);
/** The address at which a replica sees its own machine. */
const gateway = "169.254.1.1";
const outsideServer = row("outside", "a server outside the fleet", 9000, "public");
const dockerPort: Listener = {
  ...row("docker", "Docker's published port", 9200, "process"),
  protocol: "tcp",
};
const programs = ["skopeo", "iptables", "/usr/bin/python3", ufwProgram, ...daemonPrograms];

describe.if(canRun("the table of network access", programs))("network access", () => {
  let fleet: Fleet;
  let listeners: readonly Listener[];
  const sources: Source[] = [];
  /** The machines that run Docker. */
  const dockers = new Set<string>();
  const servers: Bun.Subprocess[] = [];

  const namespaceOf = (machine: string): string => `/run/netns/muster-${fleet.name}-${machine}`;
  const sh = (machine: string, ...commands: readonly string[]): Promise<string> =>
    fleet.lab("exec", machine, "--", "sh", "-ec", commands.join("\n"));
  const pathOn = (machine: string, path: string): string =>
    pathInMachine(defined(readPid(join(fleet.directory, "lab"), machine), `${machine} is on`), path);
  const onEach = (act: (machine: string) => Promise<unknown>) => Promise.all(machines.map(act));

  async function apply(documents: readonly object[]): Promise<void> {
    const file = documents.map((one) => JSON.stringify(one)).join("\n---\n");
    const applied = await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m");
    expect(applied).toMatchObject({ code: 0 });
  }

  function serve(machine: string, ...args: readonly string[]): void {
    const words = ["nsenter", `--net=${namespaceOf(machine)}`, process.execPath, deployments.serverFile];
    servers.push(Bun.spawn([...words, ...args], { stdio: ["ignore", "ignore", "inherit"] }));
  }

  /** Gives n3 public addresses in place of the lab's, and starts the agents, which listen on all addresses as by default. */
  async function startAgents(): Promise<void> {
    const [ipv4, ipv6] = addresses.n3;
    await sh(
      "n3",
      "ip address flush dev eth0 scope global",
      `ip address add ${ipv4}/24 dev eth0; ip address add ${ipv6}/64 dev eth0 nodad`,
      "ip route add 10.99.0.0/16 dev eth0; ip route add fd99::/64 dev eth0",
      `ip route replace default via ${switchAddress4}; ip route replace default via ${switchAddress6}`,
    );
    for (const machine of ["n1", "n2", "switch"])
      await sh(
        machine,
        ...[ipv4, ipv6].map((to) => `ip route add ${to} dev ${machine === "switch" ? "br0" : "eth0"}`),
      );
    await sh("n1", `${binaryPath} up --detach`);
    for (const machine of ["n2", "n3"]) {
      const { token } = await fleet.json<{ token: string }>("n1", "invite");
      await sh(machine, `${binaryPath} up --detach --invite ${token}`);
    }
    await fleet.untilAllAlive();
  }

  /** Runs a replica of each kind on every machine, as sources. */
  async function startClientReplicas(): Promise<void> {
    const client = (name: string, fields: object = {}) => ({
      name,
      image: fleet.image,
      place: { everywhere: true },
      ...fields,
    });
    await fleet.text("n1", "access", "add", "daemon", "--role", "editor", "-n", "preview");
    // Root can open the socket of an account that every machine has.
    const socket = pathOn("n1", "/run/muster/people/daemon.sock");
    await waitFor("the editor has a socket", () => existsSync(socket));
    const asEditor = [binaryPath, "apply", "-f", "-", "-n", "preview", "--wait", "--timeout=5m"];
    const [edited] = await Promise.all([
      run(asEditor, { MUSTER_SOCKET: socket }, JSON.stringify(client("editors"))),
      apply([client("operators"), client("reaching", { reach: ["machines"] })]),
    ]);
    expect(edited).toMatchObject({ code: 0 });
    for (const [name, client] of [
      ["operators", "replica"],
      ["editors", "replica"],
      ["reaching", "reaching"],
    ] as const)
      for (const { machine, pids } of fleet.containers(name))
        sources.push({
          name: `${name} on ${machine}`,
          client,
          machine,
          namespace: `/proc/${pids[0]}/ns/net`,
        });
  }

  function cellsFrom(source: Source): readonly Cell[] {
    const { client, machine = "" } = source;
    const cross = (list: readonly Target[], rows: readonly Listener[]) =>
      list.flatMap((target) => cellsOf(source, target, rows));
    const own = (...list: readonly string[]) => list.map((address) => ({ machine, address }));
    const outside = [switchAddress4, switchAddress6].map((address) => ({ machine: "switch", address }));
    return [
      ...cross(targets, listeners),
      ...cross(
        targets.filter((target) => dockers.has(target.machine)),
        [dockerPort],
      ),
      ...(machine === "" ? [] : cross(outside, [outsideServer])),
      ...(client === "machine"
        ? cross(
            own("127.0.0.1", "::1"),
            listeners.filter(({ server }) => server),
          )
        : []),
      ...(client === "replica" || client === "reaching"
        ? cross(own(gateway), [{ ...hostProcess, protocol: "tcp" }])
        : []),
    ];
  }

  /** Waits until every cell is as expected, because rules reach the machines some time after their cause. */
  async function untilTableHolds(): Promise<void> {
    await waitFor("the results equal the table", async () => {
      const wrong = (await Promise.all(sources.map((one) => differences(one, cellsFrom(one))))).flat();
      return wrong.length === 0 || notYet(`\n${wrong.join("\n")}`);
    });
  }

  /** Runs the commands that `doctor` advises. The agent notices a firewall after a few seconds. */
  async function followAdvice(machine: string, execute: (commands: readonly string[]) => Promise<unknown>) {
    await execute(
      await waitFor(`doctor advises a forward rule on ${machine}`, async () => {
        const commands = await firewallAdvice(fleet, machine);
        return commands.some((one) => /route allow|FORWARD/.test(one)) ? commands : notYet(commands.join());
      }),
    );
  }

  beforeAll(async () => {
    fleet = await Fleet.up("access", 3, { empty: machines, flags: ["--metrics-listen", "[::]:9440"] });
    const clientAddresses = Object.values(outsiders).flatMap(({ from }) => from);
    await sh("switch", ...clientAddresses.map((address) => `ip address add ${address} dev lo`));
    await Promise.all([startAgents(), deployments.pushServerImage(fleet)]);
    await Promise.all([
      apply(deployments.manifests),
      apply(deployments.kubernetesObjects),
      startClientReplicas(),
      ...addresses.floating.map((address, at) =>
        fleet.text(
          "n1",
          "add",
          "floating-ip",
          `address=${address}`,
          "on=node=n2",
          `--name=floating-${at}`,
          "--timeout=5m",
        ),
      ),
    ]);
    for (const address of addresses.floating) await untilOneHolder(fleet, address);
    for (const machine of machines) {
      const own = targets.filter((target) => target.machine === machine).map(({ address }) => address);
      serve(machine, "process", `${hostProcess.port}`, ...own);
      sources.push({ name: machine, client: "machine", namespace: namespaceOf(machine), machine });
    }
    serve("sw", "outside", `${outsideServer.port}`, switchAddress4, switchAddress6);
    for (const [name, outsider] of Object.entries(outsiders))
      sources.push({ name, namespace: namespaceOf("sw"), ...outsider });
    const chosen = (await fleet.inspect("n1", "local")).replicas[0]?.chosenPorts ?? [];
    listeners = listenersOf((port, protocol) => {
      const found = chosen.find((one) => one.container === port && one.protocol === protocol);
      return defined(found?.published, `the node chose a number for ${port}/${protocol}`);
    });
  });
  afterAll(async () => {
    for (const server of servers) server.kill();
    await fleet?.down();
  });

  test("a public client is refused on every attempt, although the kernel limits the rate of ICMP errors", async () => {
    const probes = targets.flatMap((target) =>
      cellsOf({ name: "", namespace: "", ...outsiders["a public client"] }, target, listeners)
        .filter(({ expected, probe }) => expected === "refused" && probe.protocol === "tcp")
        .flatMap(({ probe }) => [probe, probe, probe]),
    );
    await waitFor("all connections are refused", async () => {
      const results = new Set(await sendProbes(namespaceOf("sw"), probes));
      return [...results].join() === "refused" || notYet([...results].join());
    });
  });

  test("each client gets the table's result without a firewall", async () => {
    // A UDP port is refused by an ICMP error, and the table has hundreds of them.
    const unlimit = "sysctl -w net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratemask=0";
    await onEach((machine) =>
      sh(machine, unlimit, `nsenter --net=/var/lib/muster/network/fabric ${unlimit}`),
    );
    expect(sources).toHaveLength(15);
    await untilTableHolds();
  });

  test("a replica still resolves names, and reaches a private port's replica by name", async () => {
    for (const replica of [0, 1, 2])
      expect(await fleet.text("n1", "exec", `operators/${replica}`, "--", "nc", "balanced", "7")).toBe(
        "balanced",
      );
  });

  test("ports change between public and private and back without a restart", async () => {
    const containers = (): readonly string[] =>
      fleet.containers("balanced").map(({ container, pids }) => `${container} ${pids[0]}`);
    const [before, original] = [containers(), listeners];
    await apply([deployments.balanced(["private:443:7", "0.0.0.0:5000:7", "private:5001:7"])]);
    listeners = [
      row("balanced", "private:443:7", 443, "private"),
      row("balanced", "0.0.0.0:5000:7", 5000, "public"),
      row("balanced", "private:5001:7", 5001, "private"),
    ];
    try {
      await untilTableHolds();
    } finally {
      listeners = original;
      await apply([deployments.balanced()]);
    }
    await untilTableHolds();
    expect(containers()).toEqual(before);
  });

  test("the table holds with ufw, after the advice of doctor", async () => {
    // A user opens the ports of processes in the host network, so only Muster's rules can refuse their clients.
    const allow = "ufw allow 5030,5031,9100,9200,9440/tcp; ufw allow 5030,5031,9100/udp";
    await onEach(async (machine) => {
      await withUfw(fleet, machine, [allow, "ufw --force enable"]);
      await followAdvice(machine, (commands) => withUfw(fleet, machine, commands));
    });
    await fleet.untilAllAlive();
    await untilTableHolds();
  });

  test("the table holds with ufw and Docker, whose containers keep their outbound traffic and their port", async () => {
    const start = async (machine: string): Promise<void> => {
      const docker = await startDocker(fleet, machine);
      dockers.add(machine);
      const flags = [
        "--detach",
        "--name=server",
        `--publish=${dockerPort.port}:7`,
        `--volume=${deployments.bunMount}`,
      ];
      await docker.cli("run", ...flags, deployments.serverImage, ...deployments.serverCommand("docker", "7"));
      const address = (
        await docker.cli("inspect", "--format={{.NetworkSettings.IPAddress}}", "server")
      ).trim();
      const key = (await docker.cli("inspect", "--format={{.NetworkSettings.SandboxKey}}", "server")).trim();
      const namespace = pathOn(machine, key.replace("/var/run", "/run"));
      sources.push({
        name: `Docker's container on ${machine}`,
        client: "private",
        machine,
        namespace,
        from: [address],
      });
    };
    await Promise.all(["n1", "n2"].map(start));
    await untilTableHolds();
  });

  test("the table holds with Docker alone, whichever daemon enabled forwarding", async () => {
    await onEach((machine) => withUfw(fleet, machine, ["ufw disable"]));
    // Docker sets this policy if it starts before the agent.
    await sh("n1", "iptables -P FORWARD DROP");
    await followAdvice("n1", (commands) => sh("n1", ...commands));
    await untilTableHolds();
  });

  test("the table holds when a machine advertises only one of its addresses", async () => {
    await fleet.text("n3", "down", "--keep");
    await sh("n3", `${binaryPath} up --detach --advertise ${addresses.n3[0]}`);
    for (const machine of machines)
      await waitFor(`${machine} lists one address of n3`, async () => {
        const node = (await fleet.nodes(machine)).find(({ name }) => name === "n3");
        return (node?.status === "alive" && node.addresses.length === 1) || notYet(JSON.stringify(node));
      });
    await untilTableHolds();
  });
});
