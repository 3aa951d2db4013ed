/** Sends one request to one agent. */
import type { Route } from "../../api/routes.ts";
import type { ExecSession } from "../../model/container/exec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { targetOf, type RequestOf, type ResponseOf } from "./calls.ts";
import { openSession } from "../exec-client.ts";
import { idempotencyOf } from "../connection/failover.ts";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import { unlessHung, whileResponsive } from "../connection/hung-agent.ts";
import { refusalIn } from "./responses.ts";
import { isFollowed, unqueuedFetch } from "./unqueued-fetch.ts";
import type { AgentConnection, Connector } from "../connection/connector.ts";
import { staleHeader } from "../../api/reads.ts";

export interface CallOptions {
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  /** Called if the agent marks its response as possibly stale. */
  readonly onStale?: (() => void) | undefined;
}

export type JsonRequest = <const R extends Route>(
  route: R,
  sent: RequestOf<R>,
  options?: CallOptions,
) => Promise<ResponseOf<R>>;

/** ssh queues a probe behind up to 2 MiB of an upload, which takes this long at 300 kbit/s. */
const uploadProbeMs = 60_000;

interface Through {
  readonly connection: AgentConnection;
  readonly connector: Connector;
}

/**
 * Sends a request, and resolves when the response headers arrive. Throws an error response as ProblemError.
 */
export async function send<const R extends Route>(
  { connection, connector }: Through,
  route: R,
  sent: RequestOf<R>,
  options: CallOptions,
): Promise<Response> {
  const { body, archive, content } = sent;
  const { method, address } = targetOf(route, sent);
  const idempotency = idempotencyOf(route, options.headers);
  // A hung agent drops a write only if the connection is closed by the time it resumes.
  const givenUp = idempotency === "read" ? undefined : new AbortController();
  const signal = givenUp ? AbortSignal.any([givenUp.signal, options.signal ?? []].flat()) : options.signal;
  let response: Response;
  try {
    const pending = (isFollowed(sent) || /^GET .*:lock$/.test(route) ? unqueuedFetch : fetch)(
      `http://muster${address}`,
      {
        unix: connection.socketPath,
        method,
        // Disable Bun's idle timeout, because a stream may be idle indefinitely.
        timeout: false,
        headers: { ...options.headers, ...connection.headers },
        redirect: "manual",
        // Use a new connection for writes that must not be repeated, because Bun resends a PUT or DELETE when
        // a reused connection breaks.
        keepalive: idempotency !== "once",
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
        ...omitUndefined({ body: archive }),
        ...omitUndefined({ body: content, signal }),
      },
    );
    const isRemoteUpload = archive !== undefined && connection.host !== undefined;
    response = await unlessHung(connection, pending, isRemoteUpload ? uploadProbeMs : undefined);
  } catch (error) {
    givenUp?.abort();
    if (error instanceof ProblemError) throw error;
    throw options.signal?.aborted === true
      ? new Interrupted("interrupted before the agent responded", { cause: error })
      : connector.unreachable(connection, error);
  }
  if (response.headers.has(staleHeader)) options.onStale?.();
  if (!response.ok) throw await refusalIn(connection, response, options.signal);
  // Only followed streams from a remote agent are monitored for a hung agent. With a local agent there is
  // nothing to fail over to.
  if (connection.host === undefined || !isFollowed(sent) || response.body === null) return response;
  return new Response(whileResponsive(connection, response.body), { headers: response.headers });
}

/** Opens a WebSocket session, and sends `request` as its first message. */
export async function openExecSession<const R extends Route>(
  through: Through,
  route: R,
  sent: RequestOf<R>,
  { request, ...options }: CallOptions & { readonly request: object },
): Promise<ExecSession> {
  const { connection, connector } = through;
  try {
    return await openSession(connection, targetOf(route, sent).address, request, () =>
      connector.unreachable(connection, undefined),
    );
  } catch (error) {
    if (!(error instanceof AgentUnreachable)) throw error;
    // A failed WebSocket handshake gives no reason. The same request without the upgrade returns the reason,
    // and opens no session.
    const refusal = await send(through, route, sent, options).catch((cause: unknown) => cause);
    if (connection.refusalOf !== undefined && refusal instanceof AgentUnreachable) throw refusal;
    throw refusal instanceof ProblemError &&
      (["unauthorized", "forbidden", "too-many-requests"].includes(refusal.problem.code) ||
        refusal.problem.places !== undefined)
      ? refusal
      : error;
  }
}
