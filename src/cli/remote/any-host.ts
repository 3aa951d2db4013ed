/** The target of `--host` or a context: machines reached over ssh, or one hostname reached over HTTPS. */
import type { Outcome } from "../../model/outcome.ts";
import { httpsHostForm, isHttpUrl, parseHttpsHost, type HttpsHost } from "../../client/https/https-host.ts";
import { hostForm, parseHost, type Host } from "../../client/ssh/host.ts";

export type AnyHost = Host | HttpsHost;

export const anyHostForm = `${hostForm} or ${httpsHostForm}`;

export function parseAnyHost(url: string): Outcome<AnyHost, string> {
  return isHttpUrl(url) ? parseHttpsHost(url) : parseHost(url);
}

export function isHttps(host: AnyHost): host is HttpsHost {
  return "scheme" in host;
}

/** Returns why these hosts cannot form one context, or undefined if they can. */
export function mixedHostsError(hosts: readonly AnyHost[]): string | undefined {
  return hosts.length > 1 && hosts.some(isHttps)
    ? "an https:// host must be the only host in its context; all addresses that its name resolves to are tried"
    : undefined;
}
