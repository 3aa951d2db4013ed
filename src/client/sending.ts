/** One request to one agent. */
import type { Route } from "../api/routes.ts";
import type { ExecSession } from "../model/container/exec.ts";
import { ProblemError } from "../model/problem.ts";
import { targetOf, type Sent } from "./calls.ts";
import { openSession } from "./exec-client.ts";
import { repetitionOf } from "./failover.ts";
import { AgentUnreachable, Interrupted } from "./failures.ts";
import { unlessHung, whileAwake } from "./hung-agent.ts";
import { refusalIn } from "./responses.ts";
import { isFollowed, unqueuedFetch } from "./unqueued-fetch.ts";
import type { Way, Ways } from "./ways.ts";

export interface CallOptions {
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

interface Through {
  readonly way: Way;
  readonly ways: Ways;
}

/** Resolves when the answer begins; a refusal is thrown as ProblemError. */
export async function send<const R extends Route>(
  { way, ways }: Through,
  route: R,
  sent: Sent<R>,
  options: CallOptions,
): Promise<Response> {
  const { body, archive, content } = sent;
  const { method, address } = targetOf(route, sent);
  let response: Response;
  try {
    const answer = (isFollowed(sent) || /^GET .*:lock$/.test(route) ? unqueuedFetch : fetch)(
      `http://muster${address}`,
      {
        unix: way.socketPath,
        method,
        // A stream may be silent for as long as it likes.
        timeout: false,
        headers: { ...options.headers, ...way.headers },
        redirect: "manual",
        // Bun sends a PUT or DELETE again by itself when a connection that it has used before breaks.
        keepalive: repetitionOf(route, options.headers) !== "once",
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
        ...(archive === undefined ? {} : { body: archive }),
        ...(content === undefined ? {} : { body: content }),
        ...(options.signal === undefined ? {} : { signal: options.signal }),
      },
    );
    response = await unlessHung(way, answer);
  } catch (error) {
    if (error instanceof ProblemError) throw error;
    throw options.signal?.aborted === true
      ? new Interrupted("interrupted before the agent had answered", { cause: error })
      : ways.unreachable(way, error);
  }
  if (!response.ok) throw await refusalIn(way, response);
  // A reader of this machine's agent has no other one to go to, and waits.
  if (way.host === undefined || !isFollowed(sent) || response.body === null) return response;
  return new Response(whileAwake(way, response.body), { headers: response.headers });
}

/** `request` is the first message of the session. */
export async function enter<const R extends Route>(
  through: Through,
  route: R,
  sent: Sent<R>,
  { request, ...options }: CallOptions & { readonly request: object },
): Promise<ExecSession> {
  const { way, ways } = through;
  try {
    return await openSession(way, targetOf(route, sent).address, request, () =>
      ways.unreachable(way, undefined),
    );
  } catch (error) {
    if (!(error instanceof AgentUnreachable)) throw error;
    // A WebSocket does not tell why it was refused. The same request without the upgrade does, and opens nothing.
    const refusal = await send(through, route, sent, options).catch((cause: unknown) => cause);
    if (way.refusalOf !== undefined && refusal instanceof AgentUnreachable) throw refusal;
    throw refusal instanceof ProblemError &&
      ["unauthorized", "forbidden", "too-many-requests"].includes(refusal.problem.code)
      ? refusal
      : error;
  }
}
