/**
 * Bun's `fetch` has 256 requests under way at most, and queues the others; only a variable at the start of the process changes that.
 * A stream that is followed never gives its place up, so it takes a connection of `node:http`, which has no such bound.
 */
export interface UnqueuedRequest {
  readonly unix: string;
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** For requests without a body. Rejects as `fetch` does when nobody answers, or when the signal aborts. */
export async function unqueuedFetch(url: string, { unix, ...rest }: UnqueuedRequest): Promise<Response> {
  // Most commands follow nothing, and start faster without these.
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
    request({ ...options, agent: false, ...(signal === undefined ? {} : { signal }) }, (answer) =>
      resolve(new Response(Readable.toWeb(answer), { status: answer.statusCode ?? 502 })),
    )
      .on("error", reject)
      .end();
  });
}

/** A command may follow hundreds of streams at a time. */
export function isFollowed({ query = {} }: { readonly query?: object }): boolean {
  return "follow" in query && query.follow === true;
}
