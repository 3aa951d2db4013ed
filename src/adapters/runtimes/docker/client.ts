/** The client for the Docker Engine API on a Unix socket. */
import { request, type IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import * as v from "valibot";
import { parseJson } from "../../../wire/encoding/json.ts";
import { unreachable, type DaemonOptions } from "../daemon/daemon.ts";

/** Minor numbers of the API: the version of Docker 20.10, and the newest that this client was tested with. */
const versionMin = 41;
const versionPreferred = 51;

const minor = v.pipe(
  v.string(),
  v.regex(/^1\.\d+$/),
  v.transform((version) => Number(version.slice(2))),
);
const versionSchema = v.object({ ApiVersion: minor, MinAPIVersion: minor });

type Method = "GET" | "POST" | "DELETE";

interface RequestOptions {
  /** A stream is sent as a tar archive, and any other value as JSON. */
  readonly body?: object;
  /** Replaces the request timeout. */
  readonly signal?: AbortSignal;
}

/** An error response. */
export class DockerError extends Error {
  override readonly name = "DockerError";
  readonly status: number;

  constructor(status: number, body: string) {
    super(parseJson(v.object({ message: v.string() }), body)?.message ?? body.trim());
    this.status = status;
  }
}

export function ignoreNotFound(error: unknown): undefined {
  if (error instanceof DockerError && error.status === 404) return undefined;
  throw error;
}

export class DockerClient {
  readonly #options: DaemonOptions;
  #version: number | undefined;

  constructor(options: DaemonOptions) {
    this.#options = options;
  }

  /** Returns the minor number of the negotiated API version. */
  async version(signal = this.#timeout()): Promise<number> {
    if (this.#version !== undefined) return this.#version;
    const response = await this.#send("GET", "/version", { signal });
    const { ApiVersion, MinAPIVersion } = v.parse(versionSchema, JSON.parse(await text(response)));
    if (ApiVersion < versionMin)
      throw new Error(`Docker's API version 1.${ApiVersion} is too old: install Docker 20.10 or later`);
    this.#version = Math.max(MinAPIVersion, Math.min(ApiVersion, versionPreferred));
    return this.#version;
  }

  async stream(method: Method, path: string, options: RequestOptions = {}): Promise<IncomingMessage> {
    return this.#send(method, `/v1.${await this.version(options.signal)}${path}`, options);
  }

  async call(method: Method, path: string, options?: RequestOptions): Promise<string> {
    return text(await this.stream(method, path, options));
  }

  async json<T>(
    schema: v.GenericSchema<unknown, T>,
    method: Method,
    path: string,
    options?: RequestOptions,
  ): Promise<T> {
    return v.parse(schema, JSON.parse(await this.call(method, path, options)));
  }

  /** Sends a request that turns the connection into the standard streams of a process. */
  async upgrade(path: string, body?: object): Promise<Socket> {
    const versioned = `/v1.${await this.version()}${path}`;
    return new Promise((resolve, reject) => {
      const outgoing = request({
        ...this.#connection("POST", versioned),
        headers: { connection: "Upgrade", upgrade: "tcp", "content-type": "application/json" },
      });
      const timer = setTimeout(
        () => outgoing.destroy(new Error("timed out")),
        this.#options.requestTimeoutMs,
      );
      outgoing.on("close", () => clearTimeout(timer));
      outgoing.on("error", (error) => reject(this.#unreachable(error)));
      outgoing.on("response", (response) => void this.#errorOf(response).then(reject, reject));
      outgoing.on("upgrade", (_response, socket: Socket, head) => {
        clearTimeout(timer);
        // The reader of the socket receives its errors.
        socket.on("error", () => {});
        if (head.length > 0) socket.unshift(head);
        resolve(socket);
      });
      outgoing.end(JSON.stringify(body));
    });
  }

  async #send(
    method: Method,
    path: string,
    { body, signal = this.#timeout() }: RequestOptions,
  ): Promise<IncomingMessage> {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { "content-type": body instanceof Readable ? "application/x-tar" : "application/json" };
      const outgoing = request({ ...this.#connection(method, path), headers, signal }, resolve);
      outgoing.on("error", (error) => reject(this.#unreachable(error)));
      if (body instanceof Readable) pipeline(body, outgoing).catch(reject);
      else outgoing.end(JSON.stringify(body));
    });
    if ((response.statusCode ?? 0) >= 400) throw await this.#errorOf(response);
    return response;
  }

  #connection(
    method: Method,
    path: string,
  ): { method: Method; path: string; createConnection: () => Socket } {
    return { method, path, createConnection: () => connect({ path: this.#options.socket }) };
  }

  async #errorOf(response: IncomingMessage): Promise<DockerError> {
    // An upgraded daemon may reject the version that was negotiated before.
    if (response.statusCode === 400) this.#version = undefined;
    return new DockerError(response.statusCode ?? 0, await text(response));
  }

  #unreachable(cause: unknown): Error {
    this.#version = undefined;
    return unreachable("Docker", this.#options.socket, cause);
  }

  #timeout(): AbortSignal {
    return AbortSignal.timeout(this.#options.requestTimeoutMs);
  }
}
