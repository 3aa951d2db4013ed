/**
 * The smallest complete driver of the membership core. It sends datagrams over UDP, and full state and stream
 * probes over HTTP, on loopback and without any security. The real driver is src/node/fleet/membership/membership.ts.
 *
 * Run each command in its own terminal:
 * - `bun examples/membership.ts 7001`
 * - `bun examples/membership.ts 7002 7001`
 * - `bun examples/membership.ts 7003 7001`
 */
import { MembershipMachine } from "../src/core/membership/machine.ts";
import { membershipDefaults } from "../src/core/membership/options.ts";
import type {
  FullState,
  MembershipEffect,
  MembershipEvent,
  MembershipInput,
  StreamProbeOutcome,
} from "../src/core/membership/protocol.ts";
import { createRng } from "../src/core/rng.ts";
import { decodeAs, encode } from "../src/wire/encoding/codec.ts";
import { fullStateSchema, membershipMessageSchema } from "../src/wire/membership/messages.ts";

export interface ExampleNode {
  readonly machine: MembershipMachine;
  readonly address: string;
  join(address: string): void;
  /** Stops the node without notifying the other members. */
  stop(): Promise<void>;
}

export async function startNode(
  port: number,
  listen: (event: MembershipEvent) => void,
): Promise<ExampleNode> {
  const replies = new Map<number, (state: FullState) => void>();
  let timer: ReturnType<typeof setTimeout> | undefined;
  let isStopped = false;
  let requests = 0;

  const server = Bun.serve({
    hostname: "127.0.0.1",
    port,
    fetch: async (request) => {
      if (request.method === "GET") return new Response("alive");
      const state = decodeAs(fullStateSchema, new Uint8Array(await request.arrayBuffer()));
      const requestId = ++requests;
      const answer = await new Promise<FullState>((resolve) => {
        replies.set(requestId, resolve);
        feed({ kind: "push-pull-request", requestId, state });
      });
      return new Response(encode(answer));
    },
  });
  const address = `127.0.0.1:${server.port}`;
  const socket = await Bun.udpSocket({
    hostname: "127.0.0.1",
    port: server.port ?? port,
    socket: {
      data: (_socket, payload, fromPort, fromHost) => {
        const message = decodeAs(membershipMessageSchema, new Uint8Array(payload));
        feed({ kind: "datagram", from: `${fromHost}:${fromPort}`, message });
      },
      // The kernel reports undeliverable datagrams here. Without a handler, the error would terminate the
      // process.
      error: () => {},
    },
  });
  const machine = new MembershipMachine(
    {
      id: new Bun.CryptoHasher("sha256").update(address).digest("hex").slice(0, 32),
      name: `node-${server.port}`,
      addresses: [address],
      meta: { freeCpuMillis: 1000, freeMemoryBytes: 1_000_000_000, protocolVersions: [1, 1] },
      rng: createRng(server.port ?? 0),
    },
    membershipDefaults,
  );

  function feed(input: MembershipInput): void {
    if (isStopped) return;
    for (const effect of machine.step(input, performance.now())) void execute(effect);
    clearTimeout(timer);
    const deadline = machine.deadline();
    if (deadline === undefined) return;
    timer = setTimeout(() => feed({ kind: "timeout" }), Math.max(0, deadline - performance.now()));
  }

  async function execute(effect: MembershipEffect): Promise<void> {
    switch (effect.kind) {
      case "send": {
        const [host = "", toPort = ""] = effect.to.split(":");
        try {
          socket.send(encode(effect.message), Number(toPort), host);
        } catch {
          // The kernel is reporting that an earlier datagram was undeliverable. Datagrams are best effort.
        }
        return;
      }
      case "push-pull": {
        // A failed exchange needs no report, because the core retries automatically.
        const answer = await fetch(`http://${effect.to}/`, {
          method: "POST",
          body: encode(effect.state),
        }).catch(() => null);
        if (answer === null || !answer.ok) return;
        const state = decodeAs(fullStateSchema, new Uint8Array(await answer.arrayBuffer()));
        return feed({ kind: "push-pull-response", state });
      }
      case "push-pull-reply":
        replies.get(effect.requestId)?.(effect.state);
        replies.delete(effect.requestId);
        return;
      case "stream-probe": {
        const report = (outcome: StreamProbeOutcome): void =>
          feed({ kind: "stream-probe-result", member: effect.member, outcome });
        setTimeout(() => report("timeout"), effect.timeoutMs).unref();
        const [hostname = "", toPort = ""] = (effect.addresses[0] ?? "").split(":");
        await Bun.connect({
          hostname,
          port: Number(toPort),
          socket: {
            // The kernel also accepts connections for a frozen process, so only a response proves that the
            // agent is running.
            open: (stream) => {
              report("accepted");
              stream.write("GET / HTTP/1.0\r\n\r\n");
              setTimeout(() => stream.end(), effect.timeoutMs);
            },
            data: (stream) => {
              report("answered");
              stream.end();
            },
          },
        }).catch(() => report("refused"));
        return;
      }
      case "event":
        return listen(effect.event);
    }
  }

  feed({ kind: "start" });
  return {
    machine,
    address,
    join: (other) => feed({ kind: "join", addresses: [other] }),
    stop: async () => {
      isStopped = true;
      clearTimeout(timer);
      socket.close();
      await server.stop(true);
    },
  };
}

function isPort(word: string): boolean {
  return /^\d+$/.test(word) && Number(word) >= 1 && Number(word) <= 65_535;
}

if (import.meta.main) {
  const words = process.argv.slice(2);
  if (words.length === 0 || !words.every(isPort)) {
    console.error("usage: bun examples/membership.ts PORT [PORT-TO-JOIN...]    (ports are 1 to 65535)");
    process.exit(2);
  }
  const [port, ...others] = words;
  const print = (event: MembershipEvent): void => console.log(JSON.stringify(event));
  const node = await startNode(Number(port), print).catch((error: unknown) => {
    console.error(`cannot listen on port ${port}: ${error instanceof Error ? error.message : String(error)}`);
    process.exit(1);
  });
  for (const other of others) node.join(`127.0.0.1:${other}`);
}
