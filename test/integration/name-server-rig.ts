/** A test rig with the host name server in the replicas' network namespace, and fake upstream resolvers. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { NetworkNamespaces } from "../../src/adapters/fabrics/host/kernel/network-namespace.ts";
import { HostNameServer, hostNameServerDefaults } from "../../src/adapters/names/host-name-server.ts";
import { framed, unframed } from "../../src/adapters/names/dns-header.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { responseWith, hostResolverAddress } from "../contract/name-server-suite.ts";
import { quiet, run } from "./fabric-rig.ts";
import { freePort } from "../contract/free-port.ts";

/** Returns a resolver's response, or undefined to drop the query. */
export type Resolver = (packet: Uint8Array, isStream: boolean) => Uint8Array | undefined;

const server = hostNameServerDefaults.hostname;

export async function makeNameServerRig() {
  const directory = mkdtempSync(join(tmpdir(), "muster-names-"));
  const namespace = join(directory, "fabric");
  const file = join(directory, "resolv.conf");
  const libc = openNetworkCalls();
  const namespaces = new NetworkNamespaces(libc);
  namespaces.create(namespace, () => undefined);
  const inside = ["nsenter", `--net=${namespace}`] as const;
  await run(...inside, "ip", "link", "set", "lo", "up");
  await run(...inside, "ip", "address", "add", `${server}/32`, "dev", "lo");
  const within = <T>(open: () => T): T => namespaces.within(namespace, open);

  const closing: (() => void)[] = [];
  const port = freePort();
  const resolve = async (address: string, answer: Resolver): Promise<void> => {
    const datagrams = await Bun.udpSocket({
      hostname: address,
      port,
      socket: {
        data: (socket, packet, to, from) => {
          const answered = answer(packet, false);
          if (answered !== undefined) socket.send(answered, to, from);
        },
      },
    });
    const streams = Bun.listen({
      hostname: address,
      port,
      socket: {
        data: (socket, bytes) => {
          for (const packet of unframed(bytes).packets)
            socket.write(framed(answer(packet, true) ?? new Uint8Array()));
        },
      },
    });
    closing.push(
      () => datagrams.close(),
      () => streams.stop(true),
    );
  };
  const name = (...resolvers: readonly string[]): void =>
    writeFileSync(file, resolvers.map((one) => `nameserver ${one}\n`).join(""));

  await resolve("127.0.0.1", (packet) => responseWith(packet, hostResolverAddress));
  name("127.0.0.1");
  const holderPath = join(directory, "questions");
  let latest: HostNameServer | undefined;
  const open = (): HostNameServer => {
    const options = { ...hostNameServerDefaults, holderPath, resolvers: { file, port } };
    const one = new HostNameServer({ clock: new SystemClock(), log: quiet }, options);
    void one.serveIn(within);
    return (latest = one);
  };
  return {
    directory,
    open,
    /** Path of the network namespace from which replicas send queries. */
    network: namespace,
    inside,
    holderPath,
    /** The machine's resolv.conf, and the port of the resolvers that it names. */
    file,
    port,
    /** Starts another upstream resolver, on the same port as the first. */
    resolve,
    name,
    query: async (packet: Uint8Array, isStream: boolean, patienceMs: number) => {
      const answer = isStream ? queryByTcp(within, packet) : queryByUdp(within, packet);
      // The absence of a response can only be detected by waiting.
      return Promise.race([answer, Bun.sleep(patienceMs)]).then((given) => given ?? undefined);
    },
    dispose: async () => {
      await (latest ?? open()).leave();
      for (const close of closing) close();
      namespaces.remove(namespace);
      namespaces.close();
      libc.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

type Within = <T>(open: () => T) => T;

async function queryByUdp(within: Within, packet: Uint8Array): Promise<Uint8Array> {
  const { promise, resolve } = Promise.withResolvers<Uint8Array>();
  const socket = await within(() =>
    Bun.udpSocket({
      connect: { hostname: server, port: hostNameServerDefaults.port },
      socket: { data: (_socket, answer) => resolve(answer) },
    }),
  );
  socket.send(packet);
  return promise.finally(() => socket.close());
}

async function queryByTcp(within: Within, packet: Uint8Array): Promise<Uint8Array> {
  const { promise, resolve } = Promise.withResolvers<Uint8Array>();
  let received = new Uint8Array();
  const socket = await within(() =>
    Bun.connect({
      hostname: server,
      port: hostNameServerDefaults.port,
      socket: {
        data: (_socket, bytes) => {
          received = Buffer.concat([received, bytes]);
          const [answer] = unframed(received).packets;
          if (answer !== undefined) resolve(answer);
        },
      },
    }),
  );
  socket.write(framed(packet));
  return promise.finally(() => socket.end());
}
