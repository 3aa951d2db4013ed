/**
 * The servers, clients and neighbour machine of fabric tests. Servers and clients are sockets of the test's process, each
 * opened in its network namespace.
 */
import { expect } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";
import { ipBatch } from "./fabric-rig.ts";

/** The wait for a response that must not come. It includes the kernel's first retransmission of a SYN. */
const silenceMs = 1_500;
/** Only a hang takes this long. */
const hangMs = 120_000;
const resendMs = 200;

type Request = readonly [
  from: string | undefined,
  protocol: "tcp" | "udp",
  host: string,
  port: number,
  /** The local address and port of a UDP client. */
  local?: { readonly hostname: string; readonly port?: number },
];

const withoutV4Prefix = (address: string): string => address.replace(/^::ffff:/, "");

export class NetworkParties {
  readonly #directory = mkdtempSync(join(tmpdir(), "muster-net-"));
  readonly #children: Bun.Subprocess[] = [];
  readonly #mounts: string[] = [];
  readonly #servers: { stop(): void }[] = [];
  readonly #libc = openNetworkCalls();
  readonly #namespaces = new NetworkNamespaces(this.#libc);

  /**
   * Adds a neighbour machine on its own link, at fd99::2 and 10.99.0.2, and returns its namespace's path.
   * This machine has fd99::1 and 10.99.0.1.
   */
  async addNeighbour(mtuBytes = 1_500): Promise<string> {
    const outside = this.addNamespace("outside");
    await ipBatch(
      `link add up0 mtu ${mtuBytes} type veth peer name eth0 netns ${outside}`,
      "addr add 10.99.0.1/24 dev up0",
      "addr add fd99::1/64 dev up0 nodad",
      "link set up0 up",
    );
    await this.#within(outside, () =>
      ipBatch(
        "link set lo up",
        "addr add 10.99.0.2/24 dev eth0",
        "addr add fd99::2/64 dev eth0 nodad",
        "link set eth0 up",
      ),
    );
    return outside;
  }

  /** Creates an empty network namespace, and returns its path. */
  addNamespace(name: string): string {
    const path = join(this.#directory, name);
    this.#namespaces.create(path, () => {});
    this.#mounts.push(path);
    return path;
  }

  ipBatchIn(namespace: string, ...lines: readonly string[]): Promise<void> {
    return this.#within(namespace, () => ipBatch(...lines));
  }

  /**
   * Serves TCP and UDP on a port of a namespace (undefined: this one) until `stop` is called. Each response is `name` and the
   * client's address as the server sees it.
   */
  async serve(
    namespace: string | undefined,
    port: number,
    name: string,
    hostname = "::",
  ): Promise<{ stop(): void }> {
    const responseTo = (address: string): string => `${name} ${withoutV4Prefix(address)}`;
    const tcp = this.#within(namespace, () =>
      Bun.listen({
        hostname,
        port,
        socket: {
          open: (socket) => void socket.end(responseTo(socket.remoteAddress)),
          data() {},
          error() {},
        },
      }),
    );
    const udp = await this.#within(namespace, () =>
      Bun.udpSocket({
        hostname,
        port,
        socket: {
          data: (socket, _, fromPort, address) => void socket.send(responseTo(address), fromPort, address),
          error() {},
        },
      }),
    );
    const server = {
      stop: () => {
        tcp.stop(true);
        udp.close();
      },
    };
    this.#servers.push(server);
    return server;
  }

  /** Returns a server's response however long it takes, or undefined if the TCP connection fails. */
  request(...request: Request): Promise<string | undefined> {
    return this.#send(request, hangMs);
  }

  /** Returns a server's response, or undefined if none comes soon. Use it where none is expected, or inside `waitFor`. */
  requestBriefly(...request: Request): Promise<string | undefined> {
    return this.#send(request, silenceMs);
  }

  /** Sends all requests at the same time, and fails the test if one of them gets a response. */
  async expectNoResponse(requests: readonly Request[]): Promise<void> {
    const responses = await Promise.all(requests.map((request) => this.requestBriefly(...request)));
    expect(requests.filter((_, index) => responses[index] !== undefined)).toEqual([]);
  }

  /** Starts a program with piped stdin and stdout that runs until `dispose`. */
  start(command: readonly string[]): Bun.Subprocess<"pipe", "pipe", "ignore"> {
    const child = Bun.spawn([...command], { stdio: ["pipe", "pipe", "ignore"] });
    this.#children.push(child);
    return child;
  }

  async dispose(): Promise<void> {
    for (const child of this.#children.splice(0)) {
      child.kill("SIGKILL");
      await child.exited;
    }
    for (const server of this.#servers.splice(0)) server.stop();
    for (const mount of this.#mounts.splice(0)) this.#namespaces.remove(mount);
    this.#namespaces.close();
    this.#libc.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #send([from, protocol, host, port, local]: Request, timeoutMs: number): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<string | undefined>();
    const data = (_: unknown, bytes: Buffer): void => resolve(bytes.toString());
    const fail = (): void => resolve(undefined);
    using cleanUps = new DisposableStack();
    // `setImmediate` lets a response that arrived while this process was stalled be read first.
    cleanUps.adopt(
      setTimeout(() => setImmediate(fail), timeoutMs),
      clearTimeout,
    );
    if (protocol === "tcp") {
      const socket = { data, close: fail, error: fail };
      this.#within(from, () => Bun.connect({ hostname: host, port, socket })).catch(fail);
    } else {
      const bound = { hostname: host.includes(":") ? "::" : "0.0.0.0", ...local };
      const socket = await this.#within(from, () =>
        Bun.udpSocket({ ...bound, socket: { data, error() {} } }),
      );
      cleanUps.defer(() => socket.close());
      const send = (): void => {
        try {
          socket.send("who am I", port, host);
        } catch {
          // The route is missing, or an earlier datagram was refused. The next attempt may succeed.
        }
      };
      send();
      cleanUps.adopt(setInterval(send, resendMs), clearInterval);
    }
    return await promise;
  }

  /** Calls `open` in a namespace. It has to create its socket or start its process before it returns. */
  #within<T>(namespace: string | undefined, open: () => T): T {
    return namespace === undefined ? open() : this.#namespaces.within(namespace, open);
  }
}
