/**
 * The page and the API behind the entrance. Only the entrance reaches the port (ui.ts), and it replaces what a visitor claims in
 * `X-Forwarded-Proto` and `X-Forwarded-For`. Nothing here has a client or a socket: all that is asked goes through a `Visitor`.
 */
import type { Server } from "bun";
import type { Problem } from "../../../model/problem.ts";
import { isOfAnotherPage } from "../server/admission.ts";
import { fileAnswers, json, refusal } from "../server/answers.ts";
import type { PageFiles } from "../server/page-files.ts";
import { problemFor } from "../server/reach.ts";
import { answerPage, socketHandler, type SocketEnd } from "../server/visit.ts";
import { pass } from "./passage.ts";
import { isSession, passSession } from "./session-passage.ts";
import type { MakeVisitor } from "./visitor.ts";
import { Visitors } from "./visitors.ts";

export interface TokenProxyOptions {
  /** The public name, in lower case. */
  readonly host: string;
  readonly files: PageFiles;
  readonly makeVisitor: MakeVisitor;
  readonly listen: { readonly hostname: string; readonly port: number };
  /** A silent stream carries something so often. */
  readonly beatMs?: number;
}

export interface TokenProxy {
  readonly port: number;
  /** Requests get `graceMs` to end; streams are cut then, and their readers go on at another replica. */
  stop(graceMs: number): Promise<void>;
}

export function serveTokenProxy({
  host,
  files,
  makeVisitor,
  listen,
  beatMs = 20_000,
}: TokenProxyOptions): TokenProxy {
  const fileAnswer = fileAnswers(files);
  const visitors = new Visitors(makeVisitor);

  async function answer(request: Request, server: Server<SocketEnd>): Promise<Response | undefined> {
    const { headers } = request;
    const asked = headers.get("host")?.toLowerCase() ?? "";
    if (asked.replace(/\.?(:\d{1,5})?$/, "") !== host)
      return refusal({ code: "forbidden", message: `this is only at ${host}` }, 421);
    if (headers.get("x-forwarded-proto") !== "https") return refusal(notEncrypted(host));
    const path = new URL(request.url).pathname;
    const isOfApi = path.startsWith("/v1/") || path === "/metrics";
    // As at the agent, no page at all asks the API.
    if (isOfApi ? headers.has("origin") : isOfAnotherPage(request, "https"))
      return refusal({ code: "forbidden", message: "requests of other pages are refused" });
    const file = fileAnswer(request);
    if (file !== undefined) return file;

    const visitor = await visitors.admit(request);
    try {
      if (path === "/session") return await visitor.confirm().then(() => json(null));
      if (!isOfApi) return await answerPage(visitor, request, server);
      if (isSession(request) && (await passSession(visitor, request, server))) return undefined;
      // The entrance bounds the silence of both sides.
      server.timeout(request, 0);
      return await pass(visitor, request, beatMs);
    } catch (error) {
      return refusal(problemFor(visitor.reach, error));
    }
  }

  const server = Bun.serve<SocketEnd>({
    ...listen,
    development: false,
    reusePort: false,
    // Longer than the entrance keeps an idle connection, so that none is closed under a request.
    idleTimeout: 120,
    // Archives may be of any length. No body is read before its token counts, and the agent bounds all others.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    fetch: (request, self) =>
      answer(request, self).catch((error: unknown) =>
        refusal(problemFor({ aimed: String, explained: (problem) => problem }, error)),
      ),
    // Bun pings a silent WebSocket before this time is over, which keeps it open at the entrance.
    websocket: { ...socketHandler, idleTimeout: 48 },
  });
  return {
    port: server.port ?? listen.port,
    async stop(graceMs) {
      const { promise: graceOver, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, graceMs);
      await Promise.race([server.stop(), graceOver]);
      clearTimeout(timer);
      visitors.close();
      void server.stop(true);
    },
  };
}

function notEncrypted(host: string): Problem {
  return {
    code: "forbidden",
    message: "tokens are taken by HTTPS alone",
    next: `ask https://${host}, and replace a token that was sent without it`,
  };
}
