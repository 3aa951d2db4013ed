/**
 * The WireGuard device that carries the VXLAN tunnel's encrypted traffic. The device is in the fabric
 * namespace, and its UDP socket is in the host namespace. Each peer has a single address inside WireGuard, so
 * the allowed IPs do not depend on which replicas the peer runs.
 *
 * The kernel module is preferred. The fallback is wireguard-go, which keeps running without the agent.
 */
import { constants } from "node:os";
import { readFileSync } from "node:fs";
import { SystemCallError } from "../../../../linux/libc.ts";
import { commandName } from "../../../../model/problems/advice-text.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { addLink, deleteLink, linkAttribute, moveLink, setUp } from "../kernel/links.ts";
import { attribute, uint32, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import type { WireguardKey } from "./wireguard-key.ts";
import { peerChanges, readDevice, type WireguardDevice, type WireguardPeer } from "./wireguard-peers.ts";
import { StoredPort, takenUdpPorts } from "./wireguard-port.ts";

const programTimeoutMs = 10_000;
const portWaitMs = 1_000;
const portPollMs = 20;
/** Peers per `wg set` call. At about 200 bytes each, this is well within the argument size limit. */
const peersAtOnce = 500;

export interface WireguardPorts {
  readonly clock: Clock;
  /** Routing sockets in the host and the fabric namespace. */
  readonly machine: NetlinkSocket;
  readonly fabric: NetlinkSocket;
  /** Path of the fabric's namespace file. */
  readonly path: string;
  /**
   * `inMachine` runs a function in the host namespace, and `inFabric` in the fabric namespace. Processes that
   * the function starts run there too.
   */
  inMachine<T>(start: () => T): T;
  inFabric<T>(start: () => T): T;
}

export interface WireguardOptions {
  /** Name of the device, unique among all links and fleets on the machine. */
  readonly link: string;
  /**
   * The WireGuard to use while no path needs it: the kernel's with `auto`, also wireguard-go with `on`, and none
   * with `off`.
   */
  readonly use: "auto" | "on" | "off";
}

type Side = "inMachine" | "inFabric";

export class Wireguard {
  readonly #ports: WireguardPorts;
  readonly #options: WireguardOptions;
  readonly #key: WireguardKey;
  readonly #port: StoredPort;
  /** The peers configured on the device, or undefined while unknown. */
  #present: readonly WireguardPeer[] | undefined;
  #wanted: readonly WireguardPeer[] = [];
  #applying: Promise<void> | undefined;

  constructor(ports: WireguardPorts, options: WireguardOptions, key: WireguardKey) {
    this.#port = new StoredPort(`${key.path}-port`);
    this.#ports = ports;
    this.#options = options;
    this.#key = key;
  }

  /** The UDP listen port. */
  get port(): number {
    return this.#port.number;
  }

  /**
   * Creates the device if it is missing, and returns its index. `isRequired` allows wireguard-go. Throws a
   * user-facing error on failure.
   */
  async ensure(
    mtuBytes: number,
    isRequired: boolean,
  ): Promise<{ readonly index: number; readonly isNew: boolean }> {
    const { fabric } = this.#ports;
    const { link: name } = this.#options;
    const found = fabric.link(name);
    if (found === undefined) {
      if (this.#present !== undefined) await this.#untilPortIsFree();
      this.#present = undefined;
      await this.#create(isRequired);
    }
    const index = found?.index ?? fabric.link(name)?.index;
    if (index === undefined)
      throw new Error(`the WireGuard interface ${name} disappeared right after it was created`);
    if (found?.mtuBytes !== mtuBytes || !found.isUp) this.resize(index, mtuBytes);
    return { index, isNew: found === undefined };
  }

  /** Sets the MTU, and brings the link up. */
  resize(index: number, mtuBytes: number): void {
    const mtu = attribute(linkAttribute.mtu, uint32(mtuBytes));
    setUp(this.#ports.fabric, index, this.#options.link, mtu);
  }

  /** Replaces all peers. */
  async setPeers(peers: readonly WireguardPeer[]): Promise<void> {
    this.#wanted = peers;
    this.#applying ??= this.#apply().finally(() => {
      this.#applying = undefined;
    });
    await this.#applying;
  }

  exists(): boolean {
    return this.#ports.fabric.link(this.#options.link) !== undefined;
  }

  remove(): void {
    const found = this.#ports.fabric.link(this.#options.link);
    if (found !== undefined) deleteLink(this.#ports.fabric, found.index, this.#options.link);
  }

  async read(): Promise<WireguardDevice> {
    return readDevice(await this.#wg("show", "dump"));
  }

  #wg(verb: string, ...args: readonly string[]): Promise<string> {
    return this.#run("inFabric", [findWg(), verb, this.#options.link, ...args], "");
  }

  async #apply(): Promise<void> {
    while (!Bun.deepEquals(this.#present, this.#wanted)) {
      const peers = this.#wanted;
      const { publicKey, port, peers: found } = await this.read();
      const isOwn = publicKey === this.#key.publicKey && port === this.port;
      if (!isOwn) await this.#reset("inFabric");
      const changes = peerChanges(
        isOwn ? found : new Map(),
        peers,
        this.#present ?? [],
        this.#ports.clock.wallMs(),
      );
      for (let from = 0; from < changes.length; from += peersAtOnce)
        await this.#wg("set", ...changes.slice(from, from + peersAtOnce).flat());
      this.#present = peers;
    }
  }

  /**
   * Waits until the UDP port is free. wireguard-go closes its socket only shortly after its device is
   * removed.
   */
  async #untilPortIsFree(): Promise<void> {
    const { clock, inMachine } = this.#ports;
    const until = clock.now() + portWaitMs;
    while (inMachine(takenUdpPorts).has(this.port) && clock.now() < until)
      await new Promise<void>((resolve) => void clock.at(clock.now() + portPollMs, resolve));
  }

  async #create(isRequired: boolean): Promise<void> {
    const { machine, path } = this.#ports;
    const { link: name } = this.#options;
    findWg();
    // A previous agent run may have crashed before it moved its device into the fabric.
    const left = machine.link(name);
    if (left !== undefined) deleteLink(machine, left.index, name);
    // Choose a free port first: the kernel reports a conflict only when the device comes up, and wireguard-go
    // not at all.
    this.#port.choose(this.#ports.inMachine(takenUdpPorts));
    try {
      addLink(machine, { name, kind: "wireguard" });
    } catch (error) {
      if (!(error instanceof SystemCallError) || error.errno !== constants.errno.EOPNOTSUPP) throw error;
      await this.#startProgram(name, isRequired);
    }
    await this.#reset("inMachine");
    const index = machine.link(name)?.index ?? 0;
    // Bring the device up before moving it, so that its socket opens in the host namespace.
    setUp(machine, index, name);
    moveLink(machine, index, path);
  }

  /** Starts wireguard-go, which daemonises and exits when its device is removed. */
  async #startProgram(name: string, isRequired: boolean): Promise<void> {
    if (!isRequired) throw new Error(`the kernel lacks WireGuard; run ${commandName("run-doctor")}`);
    const program = Bun.which("wireguard-go");
    if (program === null)
      throw new Error(
        "the kernel lacks WireGuard: load the wireguard module, or install the wireguard-go package",
      );
    await this.#run("inMachine", [program, name], "");
  }

  /**
   * Resets the device to its key and port, without peers. The private key is passed on stdin, because any
   * user can read command arguments.
   */
  async #reset(where: Side): Promise<void> {
    const own = `[Interface]\nPrivateKey = ${readFileSync(this.#key.path, "utf8").trim()}\nListenPort = ${this.#port.number}\n`;
    await this.#run(where, [findWg(), "syncconf", this.#options.link, "/proc/self/fd/0"], own);
  }

  /** Runs a command and returns its standard output. */
  async #run(where: Side, command: readonly string[], input: string): Promise<string> {
    const child = this.#ports[where](() =>
      Bun.spawn([...command], {
        stdin: Buffer.from(input),
        stdout: "pipe",
        stderr: "pipe",
        timeout: programTimeoutMs,
        killSignal: "SIGKILL",
      }),
    );
    const [output, stderr] = await Promise.all([child.stdout.text(), child.stderr.text()]);
    if ((await child.exited) !== 0)
      throw new Error(`${command.slice(0, 2).join(" ")} failed: ${stderr.trim()}`);
    return output;
  }
}

function findWg(): string {
  const program = Bun.which("wg");
  if (program === null) throw new Error("wg is not installed: install the wireguard-tools package");
  return program;
}
