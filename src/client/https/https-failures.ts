/**
 * Error messages and hints for HTTPS connections to the API. A response from an unknown server is untrusted,
 * so the messages quote only its status and redirect target.
 */
import type { Problem } from "../../model/problems/problem.ts";
import { errorCode } from "../../model/error-message.ts";
import { newTokenHint } from "./credentials.ts";
import type { HttpsHost } from "./https-host.ts";

function problem(message: string, next: string): Problem {
  return { code: "unreachable", message, next };
}

function codeOf(error: unknown): string {
  return errorCode(error) ?? "";
}

export function noAddress({ name }: HttpsHost, error: unknown): Problem {
  return problem(
    `DNS has no address for ${name} (${codeOf(error) || "no response"})`,
    "check the name; its DNS records must point to the ingress machines",
  );
}

const onMachine = "on a machine of the fleet, muster ingress";

/**
 * Returns the problem for a failed connection. `where` is the host, plus the address if the host has several.
 * An undefined `error` means a timeout.
 */
export function notConnected({ name, port }: HttpsHost, where: string, error: Error | undefined): Problem {
  const code = codeOf(error);
  const wrong = (why: string, next: string) =>
    problem(`the certificate of ${where} ${why}, so the token was not sent`, next);
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID")
    return wrong(`is not for ${name}`, `check the name; ${onMachine} says why a name has no certificate`);
  if (code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID")
    return wrong(
      code === "CERT_HAS_EXPIRED" ? "has expired" : "is not valid yet",
      `check this computer's clock; ${onMachine} says why a certificate is not renewed`,
    );
  if (/CERT|SIGNATURE|INVALID_CA/.test(code))
    return wrong(
      `is not signed by a trusted authority (${code})`,
      `for a private authority, set $SSL_CERT_FILE to its certificate; otherwise ${onMachine} says why the name has no certificate yet`,
    );
  if (/SSL|TLS|EPROTO|ECONNRESET/.test(code))
    return problem(
      `${where} accepts connections, but does not serve TLS for ${name} (${code})`,
      `check the port; ${onMachine} lists the names and their certificates`,
    );
  return problem(
    `${where} was not reached: ${code === "ECONNREFUSED" ? "the connection was refused" : (error?.message ?? "the connection timed out")}`,
    `check that the ingress runs there, with port ${port} open to this computer; $HTTPS_PROXY is not used`,
  );
}

/** Returns whether the status is a proxy's report that its upstream server failed. */
export function isGatewayError(status: number): boolean {
  return status >= 502 && status <= 504;
}

/** Returns the problem for a response that did not come from Muster's API. */
export function foreignResponse({ name }: HttpsHost, where: string, { status, headers }: Response): Problem {
  if (status >= 300 && status < 400) {
    const target = URL.parse(headers.get("location") ?? "", `https://${name}`)?.host ?? name;
    return problem(
      `${where} responds with ${status}, a redirect${target === name ? "" : ` to ${target}`}; requests with a token do not follow redirects`,
      "use the host of the API itself, with no login page in front of it",
    );
  }
  if (isGatewayError(status))
    return problem(
      `a proxy at ${where} responds with ${status}: the API behind it is unavailable`,
      `try again; ${onMachine} shows whether ${name} routes to a ready replica of muster/ui`,
    );
  if (status === 401 || status === 403 || status === 413 || status === 429)
    return problem(
      `a proxy at ${where} refuses the request with ${status}`,
      "remove the proxy's password or limit for this host: the API has its own",
    );
  return problem(
    `${where} responds with ${status} and a page that is not Muster's API`,
    `check the name; an operator can serve the API there: muster add ui host=${name}`,
  );
}

export function tokenRefused({ url }: HttpsHost): Problem {
  return {
    code: "unauthorized",
    message: `${url} does not accept $MUSTER_TOKEN: it belongs to another fleet, has expired, or was replaced or revoked`,
    next: `set $MUSTER_TOKEN to a valid token; ${newTokenHint}`,
  };
}
