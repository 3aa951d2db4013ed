/** Messages for a failed WebSocket handshake. Bun reports the HTTP status only in the text of its error. */
import { errorCode, errorMessage } from "../../../../model/error-message.ts";
import type { HttpProxy } from "./proxy.ts";

/** Returns an error that names the failed hop and the remedy. The error keeps the system's error code. */
export function connectError(error: unknown, target: URL, proxy: HttpProxy | undefined): Error {
  const reason = errorMessage(error).replace(/^.*?' failed: /, "");
  const systemCode = errorCode(error);
  const code = systemCode ?? (reason === "Connection ended" ? "ECONNRESET" : undefined);
  return Object.assign(new Error(explain(reason, code, target, proxy)), { code });
}

function explain(
  reason: string,
  code: string | undefined,
  { host }: URL,
  proxy: HttpProxy | undefined,
): string {
  const status = /: (\d{3})\b/.exec(reason)?.[1];
  if (status !== undefined)
    return proxy !== undefined && reason.startsWith("Proxy")
      ? explainProxy(status, host, proxy)
      : explainServer(status, host);
  const cause = code ?? reason.replace(/\p{Cc}/gu, " ");
  if (reason.startsWith("TLS handshake failed")) {
    const server = proxy?.url.startsWith("https:") === true ? `${host} or the proxy ${proxy.url}` : host;
    return /CERT|SIGNATURE/.test(cause)
      ? `the HTTPS certificate of ${server} is not trusted (${cause}); check its name and dates, and add its CA to this machine's trust store or to $SSL_CERT_FILE`
      : `the TLS handshake with ${server} failed (${cause}); wss:// needs a reverse proxy, because the agent's own port uses ws://`;
  }
  if (proxy !== undefined)
    return `cannot connect through the proxy ${proxy.url} (${cause}); check $${proxy.variable}`;
  return code === "ECONNREFUSED" ? "connection refused" : `cannot connect (${cause})`;
}

function explainProxy(status: string, host: string, { url, variable, headers }: HttpProxy): string {
  // Some proxies, such as tinyproxy, respond to a wrong password with 401.
  if (status === "407" || status === "401") {
    const problem =
      Object.keys(headers).length === 0 ? "requires a password" : "rejected the user name or password";
    return `the proxy ${url} ${problem} (HTTP ${status}); set $${variable} to ${url.replace("//", "//USER:PASSWORD@")}`;
  }
  if (status === "403")
    return `the proxy ${url} forbids connections to ${host} (HTTP 403); use a wss:// address on port 443, have the host allowed, or list it in $NO_PROXY`;
  return `the proxy ${url} cannot connect to ${host} (HTTP ${status}); check the address, and that its server is running`;
}

function explainServer(status: string, host: string): string {
  if (["502", "503", "504"].includes(status))
    return `the reverse proxy at ${host} cannot reach the agent (HTTP ${status}); check that the agent is running, and that the proxy forwards this path to its --websocket-listen address`;
  if (status === "401" || status === "403")
    return `the server at ${host} denies access (HTTP ${status}); its reverse proxy must allow this machine and path without a login`;
  return `the server at ${host} did not accept the WebSocket (HTTP ${status}); check the URL's path, and that the reverse proxy forwards the Upgrade header`;
}
