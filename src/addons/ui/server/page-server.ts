/** The server of `muster ui --web`. The static files are public, and all fleet data requires a session. */
import type { Server } from "bun";
import * as v from "valibot";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pageBytesMax } from "../page-messages.ts";
import { isLoopbackHost, isCrossOrigin, Sessions } from "./authentication.ts";
import { fileHandler, json, errorResponse } from "./responses.ts";
import { SharedWatch } from "./shared-watch.ts";
import type { PageFiles } from "./page-files.ts";
import { parsed, problemFor, type PageAccess } from "./page-access.ts";
import { handlePageRequest, socketHandler, type SocketHandlers, type PageSession } from "./page-session.ts";

export const serverLimits = { streams: 128, questions: 64 };

export interface PageServer {
  readonly port: number;
  /** Returns a new single-use login link. */
  newLink(): string;
  stop(): Promise<void>;
}

/** Starts the server. If `port` is 0, a free port is chosen. */
export function servePage(access: PageAccess, files: PageFiles, port: number): PageServer {
  const sessions = new Sessions();
  const serveFile = fileHandler(files);
  const shared = { reach: access, watch: new SharedWatch(access), acquireSlot: concurrencyLimiter() };

  async function handle(request: Request, server: Server<SocketHandlers>): Promise<Response | undefined> {
    if (!isLoopbackHost(request))
      return errorResponse(
        { code: "forbidden", message: "the dashboard is only served at 127.0.0.1 and localhost" },
        421,
      );
    if (isCrossOrigin(request, "http"))
      return errorResponse({ code: "forbidden", message: "cross-origin requests are not allowed" });
    const file = serveFile(request);
    if (file !== undefined) return file;
    const path = new URL(request.url).pathname;
    if (path === "/session" && request.method === "POST")
      return json(sessions.exchangeKey(parsed(v.object({ key: v.string() }), await request.text()).key));
    const ended = sessions.authenticate(request);
    return path === "/session" ? json(null) : handlePageRequest({ ...shared, ended }, request, server);
  }

  const server = Bun.serve<SocketHandlers>({
    hostname: "127.0.0.1",
    port,
    development: false,
    // With `development` off, Bun would otherwise share the port with another process of the same user.
    reusePort: false,
    maxRequestBodySize: pageBytesMax,
    fetch: (request, self) =>
      handle(request, self).catch((error: unknown) => errorResponse(problemFor(access, error))),
    websocket: socketHandler,
  });
  return {
    port: server.port ?? port,
    // The key is in the URL fragment, which a browser does not include in requests, so it cannot end up in a
    // log.
    newLink: () => `http://127.0.0.1:${server.port}/#key=${sessions.newKey()}`,
    stop: () => server.stop(true),
  };
}

function concurrencyLimiter(): PageSession["acquireSlot"] {
  const kinds = {
    stream: { free: serverLimits.streams, words: "pages, logs and shells are open" },
    question: { free: serverLimits.questions, words: "requests are in progress" },
  };
  return (name) => {
    const kind = kinds[name];
    if (kind.free === 0)
      throw new ProblemError({
        code: "too-many-requests",
        message: `too many ${kind.words}`,
        next: "close some dashboard tabs",
      });
    kind.free--;
    return () => void kind.free++;
  };
}
