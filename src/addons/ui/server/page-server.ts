/** The server of `muster ui --web`. The page's files are public; all that tells of the fleet takes a session. */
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
  /** Each link lets one browser in. */
  newLink(): string;
  stop(): Promise<void>;
}

/** `port` 0 is any free one. */
export function servePage(reach: Reach, files: PageFiles, port: number): PageServer {
  const sessions = new Sessions();
  const fileAnswer = fileAnswers(files);
  const shared = { reach, watch: new OneWatch(reach), takePlace: places() };

  async function answer(request: Request, server: Server<SocketEnd>): Promise<Response | undefined> {
    if (!isLoopbackHost(request))
      return refusal({ code: "forbidden", message: "the page is only at 127.0.0.1 and localhost" }, 421);
    if (isOfAnotherPage(request, "http"))
      return refusal({ code: "forbidden", message: "requests of other pages are refused" });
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
    // Without `development` Bun would share the port with another program of the same user.
    reusePort: false,
    maxRequestBodySize: pageBytesMax,
    fetch: (request, self) =>
      answer(request, self).catch((error: unknown) => refusal(problemFor(reach, error))),
    websocket: socketHandler,
  });
  return {
    port: server.port ?? port,
    // A browser sends what follows `#` to nobody.
    newLink: () => `http://127.0.0.1:${server.port}/#key=${sessions.newKey()}`,
    stop: () => server.stop(true),
  };
}

function places(): Visit["takePlace"] {
  const kinds = {
    stream: { free: serverLimits.streams, words: "pages, logs and shells are open" },
    question: { free: serverLimits.questions, words: "requests are under way" },
  };
  return (name) => {
    const kind = kinds[name];
    if (kind.free === 0)
      throw new ProblemError({
        code: "too-many-requests",
        message: `too many ${kind.words}`,
        next: "close some tabs of this page",
      });
    kind.free--;
    return () => void kind.free++;
  };
}
