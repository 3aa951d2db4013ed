/** Parses a `--host` value that names a fleet's API behind its ingress. */
import { isIPv6 } from "node:net";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

export interface HttpsHost {
  readonly scheme: "https";
  /** The URL without a trailing slash or the default port. */
  readonly url: string;
  /** A host name, or an IP address without brackets. */
  readonly name: string;
  readonly port: number;
}

export const httpsHostForm = "https://NAME[:PORT]";

/**
 * Returns whether the URL's scheme is `http` or `https`. Such URLs go to `parseHttpsHost`, which rejects
 * `http` with an explanation.
 */
export function isHttpUrl(url: string): boolean {
  return /^\s*https?:/i.test(url);
}

/** Parses an HTTPS URL. Error messages quote only its origin, because any other part may contain a token. */
export function parseHttpsHost(text: string): Outcome<HttpsHost, string> {
  const url = URL.parse(text);
  if (url === null || url.port === "0") return refused(`the host is not of the form ${httpsHostForm}`);
  if (url.protocol !== "https:")
    return refused(
      `http:// would expose the token to the network, so nothing was sent: use https://${url.host}`,
    );
  if (url.username + url.password + url.search + url.hash !== "" || url.pathname !== "/")
    return refused(
      `the host must not contain a user, path or token: use ${url.origin}, and set $MUSTER_TOKEN`,
    );
  const name = url.hostname.replace(/^\[(.*)\]$/, "$1");
  if (!/^\w[\w.-]*$/.test(name) && !isIPv6(name))
    return refused(`the host is not of the form ${httpsHostForm}`);
  return ok({ scheme: "https", url: url.origin, name, port: url.port === "" ? 443 : Number(url.port) });
}
