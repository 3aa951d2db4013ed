import { omitUndefined } from "../../model/omit-undefined.ts";

/**
 * A `fetch` that bypasses Bun's limit of 256 concurrent requests, which only an environment variable at
 * startup can raise. A followed stream would count against the limit forever, so followed streams use
 * `node:http`, which has no such limit.
 */
export interface UnqueuedRequest {
  readonly unix: string;
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/**
 * Supports only requests without a body. Rejects like `fetch` if the connection fails or the signal aborts.
 */
export async function unqueuedFetch(url: string, { unix, ...rest }: UnqueuedRequest): Promise<Response> {
  // Import lazily: most commands follow no stream, and start faster without these modules.
  const [{ request }, { Readable }] = await Promise.all([import("node:http"), import("node:stream")]);
  const { pathname, search } = new URL(url);
  const { method = "GET", headers, signal } = rest;
  return new Promise((resolve, reject) => {
    const options = {
      socketPath: unix,
      path: pathname + search,
      method,
      headers: { host: "muster", ...headers },
    };
    request({ ...options, agent: false, ...omitUndefined({ signal }) }, (response) =>
      resolve(new Response(Readable.toWeb(response), { status: response.statusCode ?? 502 })),
    )
      .on("error", reject)
      .end();
  });
}

/**
 * Returns whether the request follows a stream, as `logs --follow` does. A command may have hundreds of
 * followed streams open at once.
 */
export function isFollowed({ query = {} }: { readonly query?: object }): boolean {
  return "follow" in query && query.follow === true;
}
