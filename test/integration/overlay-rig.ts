/**
 * A test rig with three machines and an external client on one switch, each in a network namespace. Each
 * machine runs an agent's fabric and overlay.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { replicaAddress, serviceAddress } from "../../src/model/network/address.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import type { Endpoint } from "../../src/ports/fabric.ts";
import type { OverlayPeer, OverlayReplica, OverlayService, OverlayView } from "../../src/ports/overlay.ts";
import { run } from "./fabric-rig.ts";

export const fleetPrefix = "fd123456";
export const deployment = "aaaabbbbccccdddd0000000000000000";
export const published: readonly PortSpec[] = (["tcp", "udp"] as const).map((protocol) => ({
  container: 80,
  published: 8080,
  protocol,
}));

export const serviceOf = (replicas: readonly OverlayReplica[]): OverlayService => ({
  deployment,
  name: "shop/web",
  ipv6: serviceAddress(fleetPrefix, deployment),
  replicas,
  ports: published,
});

export interface Caller {
  /** Sends a command line to `service-caller.ts`. Returns each distinct response with its count. */
  request(line: string): Promise<Readonly<Record<string, number>>>;
}

interface Program {
  readonly child: Bun.Subprocess<"pipe", "pipe", "inherit">;
  tell(line: string): Promise<string>;
}

export class OverlayMachine {
  readonly number: number;
  readonly node: string;
  readonly block: string;
  readonly namespace: string;
  readonly statePath: string;
  readonly key: string;
  readonly #start: () => Program;
  #agent: Program | undefined;

  constructor(
    number: number,
    options: { namespace: string; directory: string; start: (machine: OverlayMachine) => Program },
  ) {
    this.number = number;
    this.node = `${number}0`.repeat(16);
    this.key = this.node.slice(0, 8);
    this.block = `10.208.${2 * number}.0/23`;
    this.namespace = options.namespace;
    this.statePath = join(options.directory, `m${number}`);
    this.#start = () => options.start(this);
  }

  get ipv4(): string {
    return `10.77.0.${this.number}`;
  }

  get ipv6(): string {
    return `fd77::${this.number}`;
  }

  get fabric(): string {
    return join(this.statePath, "fabric");
  }

  get peer(): OverlayPeer {
    return { node: this.node, name: `m${this.number}`, address: this.ipv6, block: this.block };
  }

  async fabricCall(call: string, ...parameters: readonly unknown[]): Promise<unknown> {
    return this.#call("fabric", call, parameters);
  }

  async holdsCall(call: string, ...parameters: readonly unknown[]): Promise<unknown> {
    return this.#call("holds", call, parameters);
  }

  async overlayCall(call: string, ...parameters: readonly unknown[]): Promise<unknown> {
    return this.#call("overlay", call, parameters);
  }

  async view(): Promise<OverlayView> {
    const { child, tell: send } = (this.#agent ??= this.#start());
    void child;
    return JSON.parse(await send(JSON.stringify({ on: "overlay", call: "view", with: [] })));
  }

  async attach(replica: number, ports: readonly PortSpec[] = published): Promise<Endpoint> {
    const ipv6 = replicaAddress(fleetPrefix, deployment, replica);
    const spec = { id: `web-${replica}`, owner: `shop/web, replica ${replica}`, ipv6, ports };
    this.#agent ??= this.#start();
    return JSON.parse(await this.#agent.tell(JSON.stringify({ on: "fabric", call: "attach", with: [spec] })));
  }

  async join(): Promise<void> {
    await this.overlayCall("join", { node: this.node, fleetPrefix, block: this.block });
  }

  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    this.#agent?.child.kill(signal);
  }

  /** Kills the agent. The next call starts a new one. */
  async kill(): Promise<void> {
    this.#agent?.child.kill("SIGKILL");
    await this.#agent?.child.exited;
    this.#agent = undefined;
  }

  async #call(on: string, call: string, parameters: readonly unknown[]): Promise<unknown> {
    this.#agent ??= this.#start();
    const answer: unknown = JSON.parse(
      await this.#agent.tell(JSON.stringify({ on, call, with: parameters })),
    );
    return answer;
  }
}

export class OverlayRig {
  readonly #prefix = `mo${Buffer.from(crypto.getRandomValues(new Uint8Array(4))).toString("hex")}-`;
  readonly #directory = mkdtempSync(join(tmpdir(), "muster-overlay-"));
  readonly #namespaces: string[] = [];
  readonly #programs: Program[] = [];
  readonly machines: OverlayMachine[] = [];
  /** The external client's namespace, on the same switch. */
  outside = "";

  static async make(encryption: "auto" | "on" | "off" = "auto"): Promise<OverlayRig> {
    const rig = new OverlayRig();
    const switchNamespace = await rig.#add("sw");
    await run(
      "ip",
      "-n",
      switchNamespace,
      "link",
      "add",
      "br0",
      "type",
      "bridge",
      "forward_delay",
      "0",
      "mcast_snooping",
      "0",
    );
    await run("ip", "-n", switchNamespace, "link", "set", "br0", "up");
    for (const number of [1, 2, 3]) {
      const namespace = await rig.#addHost(switchNamespace, `h${number}`, number);
      const start = ({ key, statePath }: OverlayMachine): Program =>
        rig.#program(`/run/netns/${namespace}`, "overlay-machine.ts", key, statePath, encryption);
      rig.machines.push(new OverlayMachine(number, { namespace, directory: rig.#directory, start }));
    }
    rig.outside = await rig.#addHost(switchNamespace, "c", 100);
    return rig;
  }

  /** Runs a program in a namespace, given by name or by path. */
  async in(namespace: string, ...command: readonly string[]): Promise<string> {
    return run(
      "nsenter",
      `--net=${namespace.startsWith("/") ? namespace : `/run/netns/${namespace}`}`,
      ...command,
    );
  }

  /** Gives every machine all peers and replicas. */
  async connect(replicas: readonly OverlayReplica[]): Promise<readonly string[]> {
    const service = serviceOf(replicas);
    return Promise.all(
      this.machines.map(async (machine) => {
        await machine.overlayCall(
          "setPeers",
          this.machines.map(({ peer }) => peer),
        );
        const place: unknown = await machine.overlayCall("setService", service);
        return typeof place === "object" && place !== null && "ipv4" in place ? String(place.ipv4) : "";
      }),
    );
  }

  async serve(namespace: string, port: number, name: string): Promise<void> {
    const program = this.#program(namespace, "service-replica.ts", String(port), name);
    const reader = program.child.stdout.getReader();
    await reader.read();
    reader.releaseLock();
  }

  caller(namespace: string): Caller {
    const path = namespace.startsWith("/") ? namespace : `/run/netns/${namespace}`;
    const program = this.#program(path, "service-caller.ts");
    return { request: async (line) => JSON.parse(await program.tell(line)) };
  }

  async dispose(): Promise<void> {
    for (const { child } of this.#programs) {
      child.kill("SIGKILL");
      await child.exited;
    }
    for (const [, path = ""] of readFileSync("/proc/self/mounts", "utf8").matchAll(/^\S+ (\S+)/gm))
      if (path.startsWith(`${this.#directory}/`)) await run("umount", path);
    for (const namespace of this.#namespaces) await run("ip", "netns", "del", namespace);
    rmSync(this.#directory, { recursive: true });
  }

  async #add(name: string): Promise<string> {
    const namespace = this.#prefix + name;
    this.#namespaces.push(namespace);
    await run("ip", "netns", "add", namespace);
    await run("ip", "-n", namespace, "link", "set", "lo", "up");
    return namespace;
  }

  async #addHost(switchNamespace: string, name: string, number: number): Promise<string> {
    const namespace = await this.#add(name);
    for (const line of [
      `link add eth0 type veth peer name p${number} netns ${switchNamespace}`,
      `addr add 10.77.0.${number}/24 dev eth0`,
      `addr add fd77::${number}/64 dev eth0 nodad`,
      "link set eth0 up",
    ])
      await run("ip", "-n", namespace, ...line.split(" "));
    await run("ip", "-n", switchNamespace, "link", "set", `p${number}`, "master", "br0", "up");
    return namespace;
  }

  #program(namespace: string, script: string, ...parameters: readonly string[]): Program {
    const command = [process.execPath, join(import.meta.dir, script), ...parameters];
    const child = Bun.spawn(["nsenter", `--net=${namespace}`, ...command], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    let rest = "";
    const send = async (line: string): Promise<string> => {
      child.stdin.write(`${line}\n`);
      await child.stdin.flush();
      const reader = child.stdout.getReader();
      try {
        while (!rest.includes("\n")) {
          const { value } = await reader.read();
          if (value === undefined) throw new Error(`${script} ended: ${line}`);
          rest += new TextDecoder().decode(value);
        }
      } finally {
        reader.releaseLock();
      }
      const end = rest.indexOf("\n");
      const answer = rest.slice(0, end);
      rest = rest.slice(end + 1);
      return answer;
    };
    const program = { child, tell: send };
    this.#programs.push(program);
    return program;
  }
}
