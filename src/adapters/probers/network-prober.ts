/**
 * HTTP, TCP and gRPC probes over the machine's network. Certificates are not verified, because a probe checks
 * health and not identity.
 */
import { isErrno } from "../../linux/files.ts";
import { asCause, causeText } from "../../model/causes/cause.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NetworkAction, ProbeResult, Prober } from "../../ports/prober.ts";
import { formatHostAddress } from "../../model/network/host-port.ts";
import { probeGrpc } from "./grpc-health.ts";
import { startingQueries } from "./starting-queries.ts";
import { probeTcp } from "./tcp-connect.ts";

/** Probes one address. Rejects if the connection fails, and as soon as the signal aborts. */
type Probe = (address: string, signal: AbortSignal) => Promise<ProbeResult>;

export class NetworkProber implements Prober {
  async probe(
    action: NetworkAction,
    addresses: readonly string[],
    signal: AbortSignal,
  ): Promise<ProbeResult> {
    const probeAddress = probeFor(action);
    for (const address of addresses)
      try {
        return await probeAddress(address, signal);
      } catch (error) {
        if (signal.aborted) return { isHealthy: false, detail: causeText("probe-aborted") };
        if (!isErrno(error, "ECONNREFUSED", "ConnectionRefused"))
          return { isHealthy: false, detail: asCause(errorMessage(error).split("\n")[0] ?? "") };
      }
    return {
      isHealthy: false,
      detail: causeText(addresses.length > 0 ? "connection-refused" : "no-address"),
    };
  }
}

function probeFor(action: NetworkAction): Probe {
  switch (action.kind) {
    case "http":
      return (address, signal) =>
        probeHttp(
          action,
          `${action.scheme}://${formatHostAddress(address)}:${action.port}${action.path}`,
          signal,
        );
    case "tcp":
      return (address, signal) => probeTcp(action.port, address, signal);
    case "starting":
      return (address, signal) => probeTcp(action.port, address, signal, startingQueries[action.database]);
    case "grpc":
      return (address, signal) => probeGrpc(action, address, signal);
  }
}

/**
 * How much of a response body is read, as in the kubelet. Closing without reading would disconnect the server
 * mid-response, and make it log an error for each probe.
 */
const bodyBytesMax = 10 * 1024;
const redirectsMax = 9;
const ok: ProbeResult = { isHealthy: true, detail: causeText("http-status", { status: 200 }) };
const defaultHeaders = { "user-agent": "muster-probe", connection: "close" };

async function probeHttp(
  action: Extract<NetworkAction, { readonly kind: "http" }>,
  url: string,
  signal: AbortSignal,
  redirectsLeft = redirectsMax,
): Promise<ProbeResult> {
  const response = await fetch(url, {
    headers:
      Object.keys(action.headers).length === 0
        ? defaultHeaders
        : { ...defaultHeaders, ...Object.fromEntries(new Headers(action.headers)) },
    redirect: "manual",
    keepalive: false,
    // The agent's HTTP proxy is for registries, and cannot reach this machine's replicas.
    proxy: false,
    decompress: false,
    tls: { rejectUnauthorized: false },
    signal,
  });
  await discardBody(response);
  const { status } = response;
  if (status === 200) return ok;
  const detail = causeText("http-status", { status });
  const location =
    status >= 300 && status < 400 && action.followRedirects && response.headers.get("location");
  const next = location ? new URL(location, url) : undefined;
  // The agent must send no request to another host on a replica's behalf.
  if (next !== undefined && /^https?:$/.test(next.protocol) && next.hostname === new URL(url).hostname)
    return redirectsLeft > 0
      ? probeHttp(action, next.href, signal, redirectsLeft - 1)
      : { isHealthy: false, detail };
  return { isHealthy: status >= 200 && status < 400, detail };
}

async function discardBody(response: Response): Promise<void> {
  const { headers } = response;
  // A stream is expensive to create, so a body of a known, small size is read at once.
  if (Number(headers.get("content-length") ?? Infinity) <= bodyBytesMax && !headers.has("transfer-encoding"))
    return void (await response.arrayBuffer());
  let bytes = 0;
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length;
    if (bytes > bodyBytesMax) break;
  }
}
