/** A server in front of Pebble that adds behaviour of Let's Encrypt: lagging replicas, conflicts, and renewal information. */
import type { startPebble } from "./pebble-rig.ts";

export interface AcmeRequest {
  readonly path: string;
  /** The payload of a signed request. */
  readonly payload: Readonly<Record<string, unknown>>;
  /** Passes the request on to Pebble. */
  readonly forward: () => Promise<Response>;
}

export const acmeProblem = (status: number, type: string, detail = type): Response =>
  Response.json({ type: `urn:ietf:params:acme:error:${type}`, detail }, { status });

/** `intercept` returns undefined for a request that goes to Pebble. The directory lists `/renewal-info`. */
export function startAcmeFront(
  pebble: Awaited<ReturnType<typeof startPebble>>,
  intercept: (request: AcmeRequest) => Promise<Response | undefined> | Response | undefined,
) {
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    tls: pebble.tlsFiles,
    async fetch(request) {
      const { pathname: path, origin } = new URL(request.url);
      const body = request.method === "POST" ? await request.text() : undefined;
      const { payload = "" } = JSON.parse(body ?? "{}") as { payload?: string };
      // Pebble builds its URLs from the Host header, so they point to this server.
      const forward = () =>
        fetch(new URL(path, pebble.values.authority), {
          method: request.method,
          headers: request.headers,
          tls: { ca: pebble.values["authority-ca"] },
          ...(body === undefined ? {} : { body }),
        });
      if (path === "/dir")
        return Response.json({
          ...Object(await (await forward()).json()),
          renewalInfo: `${origin}/renewal-info`,
        });
      const decoded = JSON.parse(Buffer.from(payload, "base64url").toString() || "{}");
      return (await intercept({ path, payload: decoded, forward })) ?? forward();
    },
  });
  return { authority: `https://127.0.0.1:${server.port}/dir`, stop: () => server.stop(true) };
}
