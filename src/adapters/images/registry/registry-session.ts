/**
 * Sends registry requests with the authentication that the registry demands: none, Basic, or a Bearer token.
 */
import * as v from "valibot";
import { formatDeniedImage } from "../../../model/images/missing-image.ts";
import { ImageError } from "../../../ports/image-store.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { chooseChallenge } from "./challenge.ts";
import type { FoundLogin } from "./credential-helper.ts";
import type { DockerCredentials } from "./credentials.ts";
import type { ImageReference } from "../oci/reference.ts";
import { throwIfTransient, quotedSuffix, errorTextOf } from "./registry-errors.ts";
import {
  type Exchange,
  type HttpMethod,
  type HttpRequest,
  readAll,
  type RegistryHttp,
} from "./registry-http.ts";

export interface RegistrySessionPorts {
  readonly http: RegistryHttp;
  readonly credentials: DockerCredentials;
}

export interface RegistryRequest {
  /** A path relative to `/v2/REPOSITORY/`, or an absolute URL returned by the registry. */
  readonly path: string;
  readonly signal: AbortSignal;
  readonly method?: HttpMethod;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
  /** The actions in the token's scope; `pull` by default. */
  readonly actions?: "pull" | "pull,push";
  /** Another repository for which the token needs pull access. */
  readonly alsoFrom?: string;
}

const tokenSchema = v.object({
  token: v.optional(v.string()),
  access_token: v.optional(v.string()),
});
const tokenBytesMax = 1024 * 1024;
/** The most origins to which one request authenticates. */
const challengersMax = 3;
const dockerHubHost = "registry-1.docker.io";

export class RegistrySession {
  readonly #http: RegistryHttp;
  readonly #credentials: DockerCredentials;
  /**
   * Cached Authorization headers by registry, repository, actions and login, and then by the origin that sent the
   * challenge. A header is replaced after a 401.
   */
  readonly #authorizations = new Map<string, Map<string, string>>();

  constructor(ports: RegistrySessionPorts) {
    this.#http = ports.http;
    this.#credentials = ports.credentials;
  }

  /** Sends a request and retries transient failures. Rejects with ImageError. */
  request<T>(
    reference: ImageReference,
    request: RegistryRequest,
    use: (exchange: Exchange) => Promise<T>,
  ): Promise<T> {
    return this.retry(reference, request.signal, () => this.once(reference, request, use));
  }

  /** Runs `attempt` and retries it on TransientFailure. */
  retry<T>(reference: ImageReference, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
    return this.#http.retry(reference.registry, signal, attempt);
  }

  /** Sends a request with the cached authorizations. After an origin's first 401, authenticates and sends it again. */
  async once<T>(
    reference: ImageReference,
    request: RegistryRequest,
    use: (exchange: Exchange) => Promise<T>,
  ): Promise<T> {
    const { actions = "pull", alsoFrom = "" } = request;
    const { login } = reference;
    const scope = `${reference.registry}/${reference.repository} ${actions} ${alsoFrom} ${login && basicOf(login)}`;
    const url = this.#urlOf(reference, request.path);
    const { method = "GET", headers = {}, signal } = request;
    const body = request.body === undefined ? {} : { body: request.body };
    const authorizations = this.#authorizations.get(scope) ?? new Map<string, string>();
    const orChallenge = async (exchange: Exchange) =>
      exchange.response.status === 401
        ? new UnauthorizedResponse(exchange, await errorTextOf(exchange))
        : use(exchange);
    const attempts = new Map<string, LoginAttempt>();
    for (;;) {
      const result = await this.#http.send(
        url,
        { method, headers, authorizations, signal, ...body },
        orChallenge,
      );
      if (!(result instanceof UnauthorizedResponse)) return result;
      const { origin } = result.url;
      const attempt = attempts.get(origin) ?? (await this.#attemptAt(result.url, reference, request));
      if (attempts.has(origin) || attempts.size === challengersMax) {
        authorizations.delete(origin);
        throw unauthorized(attempt, result.text);
      }
      attempts.set(origin, attempt);
      authorizations.set(origin, await this.#authorize(result, attempt));
      this.#authorizations.set(scope, authorizations);
    }
  }

  /** Finds the login for the server that sent a challenge. After a redirect, that can be another registry. */
  async #attemptAt(
    { origin, host }: URL,
    named: ImageReference,
    request: RegistryRequest,
  ): Promise<LoginAttempt> {
    const isOwn = origin === this.#originOf(named);
    const registry = host === dockerHubHost ? "docker.io" : host;
    const reference = isOwn ? named : { ...named, registry, login: undefined };
    const attempt = { reference, request, isOwn };
    if (reference.login) return { ...attempt, found: { login: { kind: "password", ...reference.login } } };
    // A redirected push gets no login. Neither does a redirect that changes the other registry's protocol.
    if (!isOwn && (request.actions === "pull,push" || origin !== this.#originOf(reference)))
      return {
        ...attempt,
        found: { problem: `it gets no login through ${named.registry}, so name it directly` },
      };
    return { ...attempt, found: await this.#credentials.loginFor(reference.registry, request.signal) };
  }

  #originOf({ registry }: ImageReference): string {
    return this.#http.originOf(registry === "docker.io" ? dockerHubHost : registry);
  }

  #urlOf(reference: ImageReference, path: string): string {
    const { registry, repository } = reference;
    const base = `${this.#originOf(reference)}/v2/${repository}/`;
    if (!URL.canParse(path, base)) throw new TypeError(`invalid URL: ${path}`);
    const url = new URL(path, base);
    if (this.#http.isAllowed(url)) return url.href;
    throw new ImageError(
      `the registry ${registry} asked for an upload to ${url.protocol}//${url.host}, which is not encrypted`,
      {
        code: "plain-http",
        registry: url.host,
      },
    );
  }

  /** Returns the Authorization header that the challenge demands: Basic or Bearer. */
  async #authorize(
    { url: registryUrl, header, text }: UnauthorizedResponse,
    attempt: LoginAttempt,
  ): Promise<string> {
    const { reference } = attempt;
    const refused = unauthorized(attempt, text);
    const challenge = chooseChallenge(header);
    const { login } = attempt.found;
    const basic = login?.kind === "password" ? basicOf(login) : undefined;
    if (challenge?.scheme === "basic" && basic !== undefined) return basic;
    const realm = challenge?.parameters.get("realm") ?? "";
    if (challenge?.scheme !== "bearer" || !URL.canParse(realm)) throw refused;
    const url = new URL(realm);
    if (!this.#http.mayLogIn(url, registryUrl)) {
      const message = `the registry ${reference.registry} asked for a login at ${url.origin}, which is not encrypted`;
      throw registryUrl.protocol === "https:"
        ? new ImageError(`${message}, although the registry uses TLS`, { code: "failed", detail: message })
        : new ImageError(message, { code: "plain-http", registry: url.host });
    }
    const { signal, actions = "pull", alsoFrom } = attempt.request;
    // A redirect can lead to a repository with another name.
    const asked = attempt.isOwn ? undefined : challenge.parameters.get("scope");
    const scopes = [asked ?? `repository:${reference.repository}:${actions}`];
    if (alsoFrom !== undefined) scopes.push(`repository:${alsoFrom}:pull`);
    const service = challenge.parameters.get("service") ?? "";
    const request =
      login?.kind === "identity-token"
        ? refreshRequest(login.token, service, scopes)
        : ({ method: "GET", headers: {}, authorizations: new Map([[url.origin, basic]]) } as const);
    if (request.method === "GET") {
      if (service !== "") url.searchParams.set("service", service);
      for (const scope of scopes) url.searchParams.append("scope", scope);
    }
    const token = await this.#http.send(url.href, { ...request, signal }, async (exchange) => {
      await throwIfTransient(exchange);
      if (!exchange.response.ok) throw unauthorized(attempt, await errorTextOf(exchange));
      return parseToken(await readAll(exchange, tokenBytesMax, () => refused));
    });
    if (token === undefined) throw refused;
    return `Bearer ${token}`;
  }
}

/** A 401 response: its sender, challenge header and error text. */
class UnauthorizedResponse {
  readonly url: URL;
  readonly header: string;
  readonly text: string;
  constructor({ url, response }: Exchange, text: string) {
    this.url = url;
    this.header = response.headers.get("www-authenticate") ?? "";
    this.text = text;
  }
}

interface LoginAttempt {
  /** The image, with the registry that sent the challenge. */
  readonly reference: ImageReference;
  /** Whether that registry is the one in the image's name. */
  readonly isOwn: boolean;
  readonly request: RegistryRequest;
  readonly found: FoundLogin;
}

function basicOf({ user, password }: { readonly user: string; readonly password: string }): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}

/**
 * Returns the request that exchanges an identity token for an access token (distribution's OAuth2 spec, RFC
 * 6749 section 6).
 */
function refreshRequest(token: string, service: string, scopes: readonly string[]): HttpRequest {
  const form = new URLSearchParams({
    grant_type: "refresh_token",
    client_id: "muster",
    service,
    scope: scopes.join(" "),
    refresh_token: token,
  });
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  return {
    method: "POST",
    headers,
    authorizations: new Map(),
    body: new Blob([form.toString()]),
    isLogin: true,
  };
}

/**
 * Returns the error for denied access to an image, with a hint. `text` is the error text from the registry or
 * its token server.
 */
function unauthorized({ reference, found: { login, problem } }: LoginAttempt, text: string): ImageError {
  const { registry, written, login: own } = reference;
  const hint =
    problem ??
    (login === undefined
      ? `log in with "docker login ${registry}"`
      : `the ${own === undefined ? "stored" : "deployment's"} login was refused, or lacks access to the repository`);
  return new ImageError(
    `the registry ${registry} ${formatDeniedImage(written)}${quotedSuffix(text)}; the image may be private or not exist (${hint})`,
    { code: "unauthorized", reference: written },
  );
}

function parseToken(bytes: Uint8Array): string | undefined {
  const response = parseJson(tokenSchema, new TextDecoder().decode(bytes));
  // Either field may be present but empty.
  return response?.access_token || response?.token || undefined;
}
