/** The server of `muster ui --web`. The static files are public, and all fleet data requires a session. */
import type { Server } from "bun";
import * as v from "valibot";
import { ProblemError } from "../../../model/problem.ts";
import { pageBytesMax } from "../page-messages.ts";
import { isLoopbackHost, isOfAnotherPage, Sessions } from "./admission.ts";
import { fileAnswers, json, refusal } from "./answers.ts";
import { OneWatch } from "./one-watch.ts";
import type { PageFiles } from "./page-files.ts";
import { parsed, problemFor, type Reach } from "./reach.ts";
import { answerPage, socketHandler, type SocketEnd, type Visit } from "./visit.ts";

export const serverLimits = { streams: 128, questions: 64 };

export interface PageServer {
  readonly port: number;
  /** Returns a new single-use login link. */
  newLink(): string;
  stop(): Promise<void>;
}

/** Starts the server. If `port` is 0, a free port is chosen. */
export function servePage(reach: Reach, files: PageFiles, port: number): PageServer {
  const sessions = new Sessions();
  const fileAnswer = fileAnswers(files);
  const shared = { reach, watch: new OneWatch(reach), takePlace: places() };

  async function answer(request: Request, server: Server<SocketEnd>): Promise<Response | undefined> {
    if (!isLoopbackHost(request))
      return refusal(
        { code: "forbidden", message: "the dashboard is only served at 127.0.0.1 and localhost" },
        421,
      );
    if (isOfAnotherPage(request, "http"))
      return refusal({ code: "forbidden", message: "cross-origin requests are not allowed" });
    const file = fileAnswer(request);
    if (file !== undefined) return file;
    const path = new URL(request.url).pathname;
    if (path === "/session" && request.method === "POST")
      return json(sessions.trade(parsed(v.object({ key: v.string() }), await request.text()).key));
    const ended = sessions.admit(request);
    return path === "/session" ? json(null) : answerPage({ ...shared, ended }, request, server);
  }

  const server = Bun.serve<SocketEnd>({
    hostname: "127.0.0.1",
    port,
    development: false,
    // With `development` off, Bun would otherwise share the port with another process of the same user.
    reusePort: false,
    maxRequestBodySize: pageBytesMax,
    fetch: (request, self) =>
      answer(request, self).catch((error: unknown) => refusal(problemFor(reach, error))),
    websocket: socketHandler,
  });
  return {
    port: server.port ?? port,
    // The key is in the URL fragment, which a browser never sends.
    newLink: () => `http://127.0.0.1:${server.port}/#key=${sessions.newKey()}`,
    stop: () => server.stop(true),
  };
}

function places(): Visit["takePlace"] {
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
