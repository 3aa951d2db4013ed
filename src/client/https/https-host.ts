/** The name of a fleet's API at its entrance, as `--host` says it. */
import { isIPv6 } from "node:net";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

export interface HttpsHost {
  readonly scheme: "https";
  /** Without a slash at its end, and without the usual port. */
  readonly url: string;
  /** A name, or an address without brackets. */
  readonly name: string;
  readonly port: number;
}

export const httpsHostForm = "https://NAME[:PORT]";

/** Whether `parseHttpsHost` is the one to read it, or to refuse it. */
export function isOfWeb(url: string): boolean {
  return /^\s*https?:/i.test(url);
}

/** The refusal repeats nothing but the origin: any other part may be a token. */
export function parseHttpsHost(text: string): Outcome<HttpsHost, string> {
  const url = URL.parse(text);
  if (url === null || url.port === "0") return refused(`the host is not of the form ${httpsHostForm}`);
  if (url.protocol !== "https:")
    return refused(
      `http:// would show the token to the network, so nothing was sent: say https://${url.host}`,
    );
  if (url.username + url.password + url.search + url.hash !== "" || url.pathname !== "/")
    return refused(`a host has no user, path or token in it: say ${url.origin}, and set $MUSTER_TOKEN`);
  const name = url.hostname.replace(/^\[(.*)\]$/, "$1");
  if (!/^\w[\w.-]*$/.test(name) && !isIPv6(name))
    return refused(`the host is not of the form ${httpsHostForm}`);
  return ok({ scheme: "https", url: url.origin, name, port: url.port === "" ? 443 : Number(url.port) });
}
