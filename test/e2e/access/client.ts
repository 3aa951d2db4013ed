/**
 * Sends the probes of stdin in parallel, and prints their results in the same order. It is a separate process because it
 * runs in a client's network namespace.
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
  /** Silence is an expected result, so the client waits only a little longer than for the other probes. */
  readonly mayBeSilent?: boolean;
}

/** The server's reply, `connected`, `refused`, `silent`, or another error code. */
type Result = string;

/** Only a failing test waits this long. */
const replyWaitMs = 10_000;
const silenceMs = 300;
/** A loaded machine may lose a datagram, so UDP probes are repeated as TCP's SYN is. */
const resendMs = 500;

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
    const query = (): void => {
      socket.send("?");
      resend = setTimeout(query, resendMs);
    };
    socket.bind(0, from, () => socket.connect(port, address, query));
  }).finally(() => clearTimeout(resend));
}

const probes: readonly Probe[] = await Bun.stdin.json();
const results: Result[] = probes.map(() => "silent");
const sent = probes.map(async (probe, at) => void (results[at] = await send(probe)));
const awaited = sent.filter((_, at) => probes[at]?.mayBeSilent !== true);
// A dropped packet causes no event, so only a deadline can find a wrong silence.
await Promise.race([Promise.all(awaited), Bun.sleep(replyWaitMs)]);
// A port that is wrongly open replies about as fast as the others.
await Promise.race([Promise.all(sent), Bun.sleep(silenceMs)]);
await Bun.write(Bun.stdout, JSON.stringify(results));
process.exit(0);
