/**
 * Sends the probes of stdin, and prints their results in the same order. It is a separate process because it runs in a
 * client's network namespace.
 */
import { createSocket } from "node:dgram";
import { connect } from "node:net";

export interface Probe {
  readonly protocol: "tcp" | "udp";
  /** The source address. By default the kernel selects it. */
  readonly from?: string | undefined;
  readonly address: string;
  readonly port: number;
  /** The server sends nothing first, so an established TCP connection has the result `connected`. */
  readonly isMute?: boolean;
  /** Silence is an expected result, so the probe is sent first, and the client does not wait for its reply. */
  readonly mayBeSilent?: boolean;
}

/** The server's reply, `connected`, `refused`, `silent`, `not sent`, or another error code. */
type Result = string;

/** A larger burst from all clients overflows the socket buffer of a slow wireguard-go, and the retries keep it full. */
const probesInFlight = 8;
/** Only a failing test has no reply for this long. */
const stallMs = 10_000;
const silenceMs = 300;
/** A loaded machine may lose a datagram, so UDP probes are repeated at doubling intervals, as TCP's SYN is. */
const firstResendMs = 1_000;

function resultOf(error: NodeJS.ErrnoException): Result {
  return error.code === "ECONNREFUSED" ? "refused" : (error.code ?? error.message);
}

function send({ protocol, from, address, port, isMute }: Probe): Promise<Result> {
  let resend: Timer | undefined;
  return new Promise<Result>((resolve) => {
    if (protocol === "tcp") {
      const socket = connect({ host: address, port, ...(from === undefined ? {} : { localAddress: from }) });
      socket.on("connect", () => isMute === true && resolve("connected"));
      socket.on("data", (reply) => resolve(reply.toString()));
      socket.on("error", (error) => resolve(resultOf(error)));
      return;
    }
    // Only a connected socket receives ICMP errors.
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
    socket.on("message", (reply) => resolve(reply.toString()));
    socket.on("error", (error) => resolve(resultOf(error)));
    const query = (waitMs: number): void => {
      socket.send("?");
      resend = setTimeout(query, waitMs, 2 * waitMs);
    };
    socket.bind(0, from, () => socket.connect(port, address, () => query(firstResendMs)));
  }).finally(() => clearTimeout(resend));
}

const probes: readonly Probe[] = await Bun.stdin.json();
const results: Result[] = probes.map(() => "not sent");
// A dropped packet causes no event, so only a deadline can find a wrong silence.
const stall = Promise.withResolvers<void>();
const stallTimer = setTimeout(stall.resolve, stallMs);

async function record([at, probe]: readonly [number, Probe]): Promise<void> {
  results[at] = "silent";
  results[at] = await send(probe);
  stallTimer.refresh();
}

const entries = [...probes.entries()];
const optional = entries.filter(([, probe]) => probe.mayBeSilent === true).map(record);
const queue = entries.filter(([, probe]) => probe.mayBeSilent !== true).values();
const senders = Array.from({ length: probesInFlight }, async () => {
  for (const entry of queue) await record(entry);
});
await Promise.race([Promise.all(senders), stall.promise]);
// A port that is wrongly open replies about as fast as the others.
await Promise.race([Promise.all(optional), Bun.sleep(silenceMs)]);
await Bun.write(Bun.stdout, JSON.stringify(results));
process.exit(0);
