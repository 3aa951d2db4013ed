/** A worker process: handles one request at a time, each with a new instance of the component. */
import * as shim from "@bytecodealliance/preview2-shim/http";
import type * as Http from "@bytecodealliance/preview2-shim/interfaces/wasi-http-types";
import { instanceFactory } from "../component/instantiate.ts";
import { sendReply, type Program, type Transpiled } from "../runner/child.ts";
import { report, trapped } from "../runner/failure.ts";
import { packedHeader, packHeaders } from "./packed-headers.ts";

interface Handler {
  handle(request: Http.IncomingRequest, response: Http.ResponseOutparam): void;
}

/** The package's default type declarations describe its browser build, which has no server. */
const { HTTPServer, types } = shim as typeof shim & {
  readonly HTTPServer: new (handler: Handler) => { listen(socket: string): void };
};

/** The growth that triggers a garbage collection. Bun alone lets the memories of many instances pile up. */
const garbageBytesMax = 24 * 1024 * 1024;

/** Serves on a Unix socket. Rejects after a trap, so that the process exits and frees the instance's resources. */
export function handleRequests(program: Program, component: Transpiled, socket: string): Promise<never> {
  const answered = interceptResponses(program.path);
  const instantiate = instanceFactory<Handler>(program, component);
  let next = instantiate();
  let collectedBytes = process.memoryUsage.rss();
  const prepareNext = (): void => {
    next = instantiate();
    if (process.memoryUsage.rss() > collectedBytes + garbageBytesMax) {
      Bun.gc(true);
      collectedBytes = process.memoryUsage.rss();
    }
    sendReply({ kind: "idle" });
  };
  const handle: Handler["handle"] = (request, response) => {
    next.handle(request, response);
    if (!answered.has(response))
      types.ResponseOutparam.set(response, { tag: "err", val: { tag: "HTTP-response-incomplete" } });
    setImmediate(prepareNext);
  };
  return new Promise((_resolve, reject) => {
    process.on("uncaughtException", (error) => reject(trapped(program.path, error)));
    new HTTPServer({ handle }).listen(socket);
    sendReply({ kind: "idle" });
  });
}

/**
 * Packs the headers of each response, and handles two cases in which the shim would exit: an error code, and a
 * response without a body. Returns the set of requests that have a response.
 */
function interceptResponses(path: string): WeakSet<Http.ResponseOutparam> {
  const { Fields, OutgoingResponse, ResponseOutparam } = types;
  const answered = new WeakSet<Http.ResponseOutparam>();
  const withBody = new WeakSet<Http.OutgoingResponse>();
  const { body } = OutgoingResponse.prototype;
  OutgoingResponse.prototype.body = function () {
    withBody.add(this);
    return body.call(this);
  };
  const { set } = ResponseOutparam;
  ResponseOutparam.set = (target, result) => {
    const response = result.tag === "ok" ? result.val : new OutgoingResponse(new Fields());
    if (result.tag === "err") {
      report(`${path} failed a request: ${Bun.inspect(result.val, { compact: true })}`);
      response.setStatusCode(500);
    }
    if (!withBody.has(response)) response.body();
    const packed = Fields.fromList([[packedHeader, packHeaders(response.headers().entries())]]);
    response.headers = () => packed;
    answered.add(target);
    set(target, { tag: "ok", val: response });
  };
  return answered;
}
