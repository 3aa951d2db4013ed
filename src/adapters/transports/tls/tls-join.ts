/** The client side of the join request, by which a new machine asks a node of the fleet for admission. */
import { createHash, X509Certificate } from "node:crypto";
import type { Address } from "../../../ports/transport.ts";
import type { Connection } from "./connection.ts";
import { dial } from "./dial.ts";
import { decodeText, FrameError, frameTypes, joinRefusals, type Message } from "./frames.ts";
import { memberUnder } from "./peer-check.ts";
import { loadWebSockets } from "./websocket/load.ts";

type JoinFault = "unreachable" | "silent" | "wrong-fleet" | "refused" | "unsupported";

/**
 * A failed join request. The codes are:
 * - `unreachable`: the connection failed.
 * - `silent`: the request timed out, for example because the server is overloaded.
 * - `wrong-fleet`: the server is not in the invite's fleet, and the request was not sent.
 * - `refused`: the server rejected the request.
 * - `unsupported`: the invite is valid, but the fleet cannot take this machine.
 */
export class JoinDialError extends Error {
  override readonly name = "JoinDialError";
  readonly code: JoinFault;
  /** True if the server states that all other nodes of the fleet would refuse too. */
  readonly isObjection: boolean;
  constructor(code: JoinFault, message: string, isObjection = false) {
    super(message);
    this.code = code;
    this.isObjection = isObjection;
  }
}

export interface JoinDialOptions {
  /** SHA-256 of the fleet's root certificate (DER), 64 hex digits. */
  readonly fingerprint: string;
  /**
   * Fingerprint of a second root certificate, which must be among the fleet's current or past roots. A
   * rejoining machine sets this field to verify that the server is in the machine's former fleet.
   */
  readonly kin?: string;
  /** The request, sent only after the server has proved that it belongs to the fleet. */
  readonly request: Uint8Array;
  /** Timeout for the server to prove that it belongs to the fleet. */
  readonly timeoutMs: number;
}

/**
 * Timeout for the join response. The timeout is long because many machines may join at once and get their
 * certificates one after another. Keepalives detect a dead server sooner.
 */
const responseTimeoutMs = 25_000;

/**
 * Size limit for the response, which includes the fleet's whole key history, with the list of nodes at each
 * rotation.
 */
const responseBytesMax = 16 * 1024 * 1024;

const pemPattern = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/** Sends a join request and resolves with the server's response. Rejects with JoinDialError. */
export function requestJoin(address: Address, options: JoinDialOptions): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    let certificate: X509Certificate | undefined;
    let connection: Connection | undefined;
    const end = (act: () => void): void => {
      clearTimeout(timer);
      cancel();
      act();
      connection?.close("done");
    };
    const fail = (code: JoinFault, message: string): void =>
      end(() => reject(new JoinDialError(code, message)));
    const startTimeout = (ms: number): ReturnType<typeof setTimeout> =>
      setTimeout(() => fail("silent", `no response within ${ms} ms`), ms);
    let timer = startTimeout(options.timeoutMs);
    const receive = (message: Message): void => {
      switch (message.type) {
        case frameTypes.root: {
          const fault = verifyServer(decodeText(message.body), certificate, options);
          if (fault !== undefined) {
            fail("wrong-fleet", fault);
            return;
          }
          clearTimeout(timer);
          timer = startTimeout(responseTimeoutMs);
          connection?.send("urgent", frameTypes.join, 0, options.request);
          return;
        }
        case frameTypes.joined:
          end(() => resolve(message.body));
          return;
        case frameTypes.refuse:
          end(() => reject(refusalIn(message)));
          return;
        default:
          throw new FrameError(`unexpected frame type ${message.type} during a join`);
      }
    };
    const cancel = dial(
      {
        address,
        streams: loadWebSockets,
        tls: { rejectUnauthorized: false },
        fault: (presented) => {
          certificate = presented;
          return undefined;
        },
        helloMs: options.timeoutMs,
        expectsHello: false,
        messageBytesMax: responseBytesMax,
      },
      {
        connected: (established) => {
          connection = established;
          established.setHandlers(
            {
              message: receive,
              silent: () => undefined,
              awake: () => undefined,
              closed: (reason) => fail("unreachable", reason),
            },
            responseBytesMax,
          );
        },
        failed: ({ kind, detail }) =>
          fail("unreachable", kind === "refused" ? `refused (${detail})` : detail),
      },
    );
  });
}

function refusalIn({ id, body }: Message): JoinDialError {
  if (id === joinRefusals.unsupported) return new JoinDialError("unsupported", decodeText(body), true);
  return new JoinDialError("refused", decodeText(body), id === joinRefusals.objection);
}

/**
 * Returns the reason to distrust the server, if any. One of the root certificates in `greeting` must match
 * the invite's `fingerprint`, and that root must have signed a certificate for the server's TLS key. Normally
 * the signed certificate is the connection's own. If the fleet's keys were rotated after the server joined,
 * it is a second certificate in `greeting`.
 */
function verifyServer(
  greeting: string,
  certificate: X509Certificate | undefined,
  { fingerprint, kin }: Pick<JoinDialOptions, "fingerprint" | "kin">,
): string | undefined {
  let presented: readonly X509Certificate[];
  try {
    presented = (greeting.match(pemPattern) ?? []).map((pem) => new X509Certificate(pem));
  } catch {
    return "it sent no valid root certificate";
  }
  if (presented.length === 0) return "it sent no valid root certificate";
  const found = (wanted: string): X509Certificate | undefined =>
    presented.find(({ raw }) => createHash("sha256").update(raw).digest("hex") === wanted);
  const pinned = found(fingerprint);
  if (kin !== undefined && found(kin) === undefined) return "it belongs to another fleet than this machine";
  if (pinned === undefined) return "it belongs to another fleet, or the fleet's keys have changed since";
  if (certificate === undefined) return "it sent no certificate";
  const serverKey = certificate.publicKey;
  const proofs = [certificate, ...presented.filter((one) => one.publicKey.equals(serverKey))];
  const faults = proofs.map((proof) => memberUnder(pinned, proof));
  const [first] = faults;
  if (first === undefined || faults.some((verdict) => !("fault" in verdict))) return undefined;
  return "fault" in first ? first.fault : undefined;
}
