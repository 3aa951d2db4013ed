/**
 * HTTP client for registries. It uses TLS unless the registry is configured for plain HTTP, refuses unsafe
 * redirects, aborts stalled transfers and retries transient failures.
 */
import { ImageError } from "../../../ports/image-store.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import { isCertificateFailure, type RegistryCertificates } from "./registry-certificates.ts";
import { backoffMs } from "../../../model/backoff.ts";

export interface RegistryHttpPorts {
  readonly certificates: RegistryCertificates;
  readonly clock: Clock;
  readonly entropy: Entropy;
}

export interface RegistryHttpOptions {
  /**
   * `host:port` (or `host`) of registries that use plain HTTP. Registries on loopback addresses always use
   * plain HTTP.
   */
  readonly plainHttpRegistries: readonly string[];
  /** A request that transfers nothing for this long is aborted and retried. */
  readonly stallTimeoutMs: number;
  readonly attemptsMax: number;
  readonly backoffBaseMs: number;
  readonly backoffMaxMs: number;
}

/** A retryable failure: a network error, or a busy or failing server. */
export class TransientFailure extends Error {
  override readonly name = "TransientFailure";
  readonly retryAfterMs: number;
  /** True for HTTP 429. */
  readonly isRateLimit: boolean;
  constructor(detail: string, { retryAfterMs = 0, isRateLimit = false } = {}) {
    super(detail);
    this.retryAfterMs = retryAfterMs;
    this.isRateLimit = isRateLimit;
  }
}

export interface Exchange {
  readonly response: Response;
  /** The URL that sent the response, after all redirects. */
  readonly url: URL;
  /** Yields the body in chunks. A stall ends it with TransientFailure. */
  body(): AsyncGenerator<Uint8Array>;
}

export type HttpMethod = "GET" | "HEAD" | "POST" | "PUT" | "PATCH";

export interface HttpRequest {
  readonly method: HttpMethod;
  readonly headers: Readonly<Record<string, string>>;
  /** Authorization headers by origin. The request and each redirect get only the header of their own origin. */
  readonly authorizations: ReadonlyMap<string, string | undefined>;
  readonly body?: Blob;
  /** The body contains credentials, so it must not follow a redirect to another origin. */
  readonly isLogin?: boolean;
}

const redirectsMax = 5;
/**
 * The longest Retry-After to wait for. If the registry asks for a longer wait, the request fails immediately,
 * so that the user sees the reason.
 */
const retryAfterMsMax = 30_000;
/** Minimum upload rate, 64 KB/s. Slower connections count as broken. */
const uploadBytesPerMsMin = 64;
/**
 * Upper bound on the part of a request body that may still be in socket and proxy buffers after `fetch` has
 * read its last chunk.
 */
const bufferedBytesMax = 16 * 1024 * 1024;
/** Larger bodies are streamed, because `fetch` would load the whole file into memory. */
const unstreamedBytesMax = 1024 * 1024;

export class RegistryHttp {
  readonly #ports: RegistryHttpPorts;
  readonly #options: RegistryHttpOptions;

  constructor(ports: RegistryHttpPorts, options: RegistryHttpOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Returns a registry's origin, such as `https://ghcr.io`. */
  originOf(registry: string): string {
    const { plainHttpRegistries } = this.#options;
    const isPlain = isLoopback(registry) || plainHttpRegistries.some((host) => isSameHost(host, registry));
    return new URL(`${isPlain ? "http" : "https"}://${registry}`).origin;
  }

  /** Sends a request and passes the response to `use`, then releases the connection. */
  async send<T>(
    url: string,
    request: HttpRequest & { readonly signal: AbortSignal },
    use: (exchange: Exchange) => Promise<T>,
  ): Promise<T> {
    // An upload shows no progress while its last bytes drain from the buffers. Extend the stall timeout by
    // the time that draining takes at the minimum upload rate.
    const sendingMs = Math.min(request.body?.size ?? 0, bufferedBytesMax) / uploadBytesPerMsMin;
    const timeoutMs = this.#options.stallTimeoutMs + sendingMs;
    const guard = new StallGuard(this.#ports.clock, timeoutMs, request.signal);
    try {
      return await use(await this.#follow(url, request, guard));
    } catch (error) {
      request.signal.throwIfAborted();
      throw asTransient(guard.stallFailure() ?? error, url);
    } finally {
      guard.close();
    }
  }

  /** Runs `attempt` until it succeeds, fails permanently, or reaches the retry limit. */
  async retry<T>(registry: string, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
    for (let count = 1; ; count += 1) {
      try {
        return await attempt();
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof TransientFailure)) throw error;
        if (count >= this.#options.attemptsMax || error.retryAfterMs > retryAfterMsMax) {
          const problem = error.isRateLimit ? "is rate limiting requests" : "cannot be reached";
          throw new ImageError(
            `the registry ${registry} ${problem}: ${error.message} (tried ${count === 1 ? "once" : `${count} times`})`,
            {
              code: error.isRateLimit ? "rate-limited" : "registry-unreachable",
              registry,
              detail: error.message,
            },
            { cause: error },
          );
        }
        await pause(this.#ports.clock, Math.max(this.#jitteredMs(count), error.retryAfterMs), signal);
        signal.throwIfAborted();
      }
    }
  }

  async #follow(url: string, request: HttpRequest, guard: StallGuard): Promise<Exchange> {
    let target = new URL(url);
    const { origin } = target;
    for (let hops = 0; hops <= redirectsMax; hops += 1) {
      const headers = new Headers(request.headers);
      // Disable content encoding, because digests cover the bytes as stored.
      headers.set("accept-encoding", "identity");
      const authorization = request.authorizations.get(target.origin);
      if (authorization !== undefined) headers.set("authorization", authorization);
      const response = await this.#fetch(target, {
        method: request.method,
        headers,
        ...(request.body === undefined ? {} : { body: outgoing(request.body, headers, guard) }),
        redirect: "manual",
        decompress: false,
        signal: guard.signal,
      });
      guard.touch();
      const location = response.headers.get("location");
      const isRedirect = [301, 302, 303, 307, 308].includes(response.status);
      if (!isRedirect || location === null)
        return { response, url: target, body: () => readBody(response, guard) };
      await response.body?.cancel();
      target = this.#redirectTarget(target, location);
      if (request.isLogin === true && target.origin !== origin)
        throw new ImageError(
          `${origin} redirects a login to ${target.origin}, but credentials are not sent to a different origin`,
          {
            code: "failed",
            detail: `a login redirected to ${target.origin}`,
          },
        );
    }
    throw new ImageError(`the registry request was redirected too many times, last to ${target.host}`, {
      code: "failed",
      detail: `more than ${redirectsMax} redirects`,
    });
  }

  /** Fetches, and retries with the system CAs if the bundled roots do not trust the server. */
  async #fetch(target: URL, request: BunFetchRequestInit): Promise<Response> {
    // A proxy cannot reach this machine's loopback interface.
    const init: BunFetchRequestInit = isLoopback(target.hostname) ? { ...request, proxy: false } : request;
    if (target.protocol !== "https:") return fetch(target.href, init);
    const { certificates } = this.#ports;
    const attempt = async (): Promise<Response> =>
      fetch(target.href, { ...init, tls: await certificates.tlsFor(target.host) });
    try {
      return await attempt();
    } catch (error) {
      if (!isCertificateFailure(error) || !(await certificates.addSystemCas(target.host))) throw error;
      return attempt();
    }
  }

  #redirectTarget(from: URL, location: string): URL {
    const refuse = (detail: string): never => {
      throw new ImageError(`${from.host} redirects to ${detail}`, {
        code: "failed",
        detail: `a redirect to ${detail}`,
      });
    };
    if (!URL.canParse(location, from.href)) return refuse("an invalid URL");
    const target = new URL(location, from.href);
    if (target.protocol !== "https:" && target.protocol !== "http:")
      return refuse(`a "${target.protocol}" address, which is not allowed`);
    if (from.protocol === "https:" && target.protocol === "http:")
      return refuse("an unencrypted address, which is not allowed");
    if (target.protocol === "http:" && !this.#isPlain(target)) throw plainHttpError(target.host);
    return target;
  }

  /**
   * Returns whether `url`, such as an upload location, uses HTTPS or has a host for which plain HTTP is
   * allowed.
   */
  isAllowed(url: URL): boolean {
    return url.protocol === "https:" || (url.protocol === "http:" && this.#isPlain(url));
  }

  /** Returns whether credentials may be sent to the token server `url` named by `registry`. */
  mayLogIn(url: URL, registry: URL): boolean {
    if (url.protocol === "https:") return true;
    // Credentials for an HTTPS registry must never be sent in clear text.
    if (url.protocol !== "http:" || registry.protocol !== "http:") return false;
    const isSameMachine =
      url.hostname === registry.hostname || (isLoopback(url.hostname) && isLoopback(registry.hostname));
    return isSameMachine || (!isLoopback(url.hostname) && this.#isPlain(url));
  }

  #isPlain({ host }: URL): boolean {
    // Compare as URLs, which omit the default port.
    const isExempt = (named: string) =>
      URL.canParse(`http://${named}`) && new URL(`http://${named}`).host === host;
    return isLoopback(host) || this.#options.plainHttpRegistries.some(isExempt);
  }

  /** Exponential backoff with full jitter, so that many nodes do not retry at the same time. */
  #jitteredMs(attempt: number): number {
    const { backoffBaseMs, backoffMaxMs } = this.#options;
    const bound = backoffMs(backoffBaseMs, backoffMaxMs, attempt - 1);
    const [high = 0, low = 0] = this.#ports.entropy.bytes(2);
    return (bound * (high * 256 + low)) / 65_536;
  }
}

/** Aborts a request when it makes no progress within the timeout, or when the caller aborts. */
class StallGuard {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #owner: AbortSignal;
  readonly #controller = new AbortController();
  readonly #onOwnerAbort = () => this.#controller.abort(this.#owner.reason);
  #cancelTimer: () => void;
  #lastProgressAt: number;
  #isStalled = false;

  constructor(clock: Clock, timeoutMs: number, owner: AbortSignal) {
    owner.throwIfAborted();
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#owner = owner;
    owner.addEventListener("abort", this.#onOwnerAbort, { once: true });
    this.#lastProgressAt = clock.now();
    this.#cancelTimer = this.#arm();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  touch(): void {
    this.#lastProgressAt = this.#clock.now();
  }

  stallFailure(): TransientFailure | undefined {
    return this.#isStalled ? new TransientFailure(`no response for ${this.#timeoutMs / 1000} s`) : undefined;
  }

  close(): void {
    this.#cancelTimer();
    this.#owner.removeEventListener("abort", this.#onOwnerAbort);
    // Cancels any body that `use` left unread.
    this.#controller.abort();
  }

  /**
   * Uses one timer and re-arms it if there was progress, because a timer per chunk would be too expensive.
   */
  #arm(): () => void {
    return this.#clock.at(this.#lastProgressAt + this.#timeoutMs, () => {
      if (this.#clock.now() - this.#lastProgressAt < this.#timeoutMs) {
        this.#cancelTimer = this.#arm();
        return;
      }
      this.#isStalled = true;
      this.#controller.abort();
    });
  }
}

/** Reads the whole body. Throws `tooLong()` if it exceeds `bytesMax`. */
export async function readAll(
  exchange: Exchange,
  bytesMax: number,
  tooLong: () => ImageError,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of exchange.body()) {
    length += chunk.length;
    if (length > bytesMax) throw tooLong();
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Returns the body for one request. A large body is streamed, and each chunk resets the stall timeout. */
function outgoing(body: Blob, headers: Headers, guard: StallGuard): Blob | ReadableStream<Uint8Array> {
  if (body.size <= unstreamedBytesMax) return body;
  // Many registries reject a body of unknown length.
  headers.set("content-length", String(body.size));
  const noting = new TransformStream<Uint8Array, Uint8Array>({
    transform(piece, controller) {
      guard.touch();
      controller.enqueue(piece);
    },
  });
  return body.stream().pipeThrough(noting);
}

async function* readBody(response: Response, guard: StallGuard): AsyncGenerator<Uint8Array> {
  if (response.body === null) return;
  for await (const chunk of response.body) {
    guard.touch();
    yield chunk;
    // Time spent in the consumer does not count as a server stall.
    guard.touch();
  }
}

/**
 * Converts a `fetch` error to a TransientFailure, or to an ImageError for a TLS problem. Muster's own errors
 * and filesystem errors are returned unchanged.
 */
function asTransient(error: unknown, url: string): unknown {
  if (error instanceof ImageError || error instanceof TransientFailure) return error;
  const code =
    error instanceof Error && "code" in error && typeof error.code === "string" ? error.code : undefined;
  if (code === undefined || /^E(NOSPC|DQUOT|ROFS|IO|ACCES|NOENT)$/.test(code)) return error;
  const { host, protocol } = new URL(url);
  if (code === "EPROTO" && protocol === "https:") return plainHttpError(host);
  if (isCertificateFailure(error) || code.startsWith("ERR_TLS"))
    return new ImageError(
      `the certificate of ${host} is not trusted (${code}); put its CA certificate in /etc/docker/certs.d/${host}/ca.crt`,
      { code: "registry-unreachable", registry: host, detail: code },
    );
  return new TransientFailure(`${host}: ${describeFetchCode(code)}`);
}

function describeFetchCode(code: string): string {
  const known: Readonly<Record<string, string>> = {
    EAI_AGAIN: "DNS lookup failed (EAI_AGAIN)",
    ECONNREFUSED: "connection refused",
    ECONNRESET: "connection reset",
    ENOTFOUND: "no such host",
    ETIMEDOUT: "connection timed out",
  };
  return known[code] ?? code;
}

function plainHttpError(registry: string): ImageError {
  return new ImageError(
    `the registry ${registry} does not support TLS; to allow plain HTTP, add ${registry} to the setting plainHttpRegistries`,
    { code: "plain-http", registry },
  );
}

/**
 * Compares two `host[:port]` strings case-insensitively. Ports are not normalized: `host:80` differs from
 * `host`, which means TLS on port 443.
 */
function isSameHost(one: string, other: string): boolean {
  return one.toLowerCase() === other.toLowerCase();
}

export function isLoopback(host: string): boolean {
  const name = host.replace(/:[0-9]+$/, "").toLowerCase();
  return name === "localhost" || name === "[::1]" || /^127\.[0-9]{1,3}\.[0-9]{1,3}\.[0-9]{1,3}$/.test(name);
}
