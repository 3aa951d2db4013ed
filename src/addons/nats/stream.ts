/**
 * A connection to the NATS server and its stream. The official client handles the protocol, TLS and all
 * credential types.
 */
import {
  DeliverPolicy,
  JetStreamApiCodes,
  JetStreamApiError,
  jetstream,
  jetstreamManager,
  type JetStreamManager,
  type StreamInfo,
} from "@nats-io/jetstream";
import {
  AuthorizationError,
  connect,
  credsAuthenticator,
  nanos,
  type NatsConnection,
} from "@nats-io/transport-node";
import type { Values } from "../addon.ts";
import { StreamPosition, type Message } from "./messages.ts";

/** A configuration error that retrying cannot fix. */
export class PermanentError extends Error {}

export interface Stream {
  readonly position: StreamPosition;
  /**
   * The time before which the stream's retention limits have dropped all messages, or 0 if none were dropped.
   */
  readonly keptSinceMs: number;
  /** Resolves when the server has stored the message. */
  publish(message: Message): Promise<void>;
  readonly closed: Promise<unknown>;
  close(): Promise<void>;
}

const requestTimeoutMs = 5_000;

/**
 * Connects and opens the stream. Automatic reconnection is off, because after a disconnect the stream must be
 * read again to learn which messages arrived.
 */
export async function openStream(values: Values): Promise<Stream> {
  const { server = "", stream: name = "", prefix = "", user, password, token, creds, ca } = values;
  const servers = server.split(",").map((one) => one.trim().toLowerCase());
  const connection = await connect({
    servers,
    name: "muster",
    reconnect: false,
    timeout: requestTimeoutMs,
    pingInterval: 2 * requestTimeoutMs,
    ...(user === undefined ? {} : { user, pass: password ?? "" }),
    ...(token === undefined ? {} : { token: token.trim() }),
    ...(creds === undefined
      ? {}
      : { authenticator: credsAuthenticator(Buffer.from(`${creds.replaceAll("\r", "")}\n`)) }),
    ...(ca !== undefined
      ? { tls: { ca } }
      : servers.some((one) => one.startsWith("tls:"))
        ? { tls: {} }
        : {}),
  }).catch((error: unknown) => {
    if (!(error instanceof AuthorizationError)) throw error;
    throw new PermanentError(
      `${server} rejected the credentials: set user and password, token, or creds, as the server requires`,
    );
  });
  try {
    const manager = await jetstreamManager(connection, { timeout: requestTimeoutMs, checkAPI: false });
    const { state } = await ensureStream(manager, name, prefix);
    const client = jetstream(connection, { timeout: requestTimeoutMs });
    return {
      position: await readPosition(connection, name, prefix),
      keptSinceMs: state.first_seq > 1 ? Date.parse(state.messages > 0 ? state.first_ts : state.last_ts) : 0,
      async publish({ subject, id, body }) {
        await client.publish(subject, JSON.stringify(body), { msgID: id, expect: { streamName: name } });
      },
      closed: connection.closed(),
      close: () => connection.close(),
    };
  } catch (error) {
    await connection.close();
    const isDisabled = error instanceof Error && error.name === "JetStreamNotEnabled";
    const cause = isDisabled ? error.cause : error;
    // Throw a retryable error. A NATS server without JetStream may route to another server that has
    // JetStream, and that route may be down only temporarily.
    if (isDisabled && !(cause instanceof JetStreamApiError) && connection.info?.jetstream !== true)
      throw new Error(
        "JetStream is not enabled on the NATS server or on any other server in its cluster: start nats-server with --jetstream",
        { cause: error },
      );
    // A NATS cluster without a leader returns 503, which is temporary.
    const isPermanent =
      cause instanceof JetStreamApiError &&
      (cause.status !== 503 || cause.code === JetStreamApiCodes.JetStreamNotEnabledForAccount);
    throw isPermanent ? new PermanentError(`${server} rejected the stream ${name}: ${cause.message}`) : error;
  }
}

/** Returns the stream, creating it if needed. An existing stream's configuration is not changed. */
async function ensureStream(
  { streams }: JetStreamManager,
  name: string,
  prefix: string,
): Promise<StreamInfo> {
  const all = `${prefix}.>`;
  const info = await streams.info(name).catch((error: unknown) => {
    if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
    return streams.add({ name, subjects: [all], max_bytes: 256 * 2 ** 20, duplicate_window: nanos(600_000) });
  });
  if (info.config.subjects?.includes(all) === true) return info;
  throw new PermanentError(
    `the stream ${name} does not include the subjects ${all}: add ${all} to the stream's subjects, or choose another stream`,
  );
}

async function readPosition(
  connection: NatsConnection,
  name: string,
  prefix: string,
): Promise<StreamPosition> {
  const position = new StreamPosition();
  const consumer = await jetstream(connection, { timeout: requestTimeoutMs }).consumers.get(name, {
    deliver_policy: DeliverPolicy.LastPerSubject,
    filter_subjects: `${prefix}.>`,
    inactive_threshold: 2 * requestTimeoutMs,
  });
  for (let left = (await consumer.info()).num_pending; left > 0;) {
    const before = left;
    for await (const message of await consumer.fetch({
      max_messages: Math.min(left, 1_000),
      expires: requestTimeoutMs,
    })) {
      left -= 1;
      try {
        position.record(message.json());
      } catch {
        // A message that is not JSON comes from another publisher.
      }
    }
    if (left === before) throw new Error("timed out reading the JetStream stream's last messages");
  }
  return position;
}
