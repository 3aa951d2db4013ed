/**
 * The client for the user's DNS hook: an HTTP endpoint that sets and removes the TXT records of ACME DNS-01
 * challenges. Requests have the default format of the `httpreq` provider of the ACME client lego, so existing
 * servers for that provider work.
 */
import { unescape } from "node:querystring";
import { codeOf } from "./dns.ts";

const requestTimeoutMs = 60_000;

/**
 * Calls the hook. Returns undefined on success, or an error message that contains neither the URL nor the
 * response body.
 */
export async function callDnsHook(
  hook: string,
  verb: "present" | "cleanup",
  record: { readonly name: string; readonly value: string },
  signal: AbortSignal,
): Promise<string | undefined> {
  const url = new URL(hook);
  const login = `${unescape(url.username)}:${unescape(url.password)}`;
  [url.username, url.password, url.pathname] = ["", "", `${url.pathname.replace(/\/+$/, "")}/${verb}`];
  try {
    const response = await fetch(url, {
      method: "POST",
      headers: {
        "content-type": "application/json",
        ...(login === ":" ? {} : { authorization: `Basic ${Buffer.from(login).toString("base64")}` }),
      },
      body: JSON.stringify({ fqdn: `${record.name}.`, value: record.value }),
      // Following a redirect could send the password to another server.
      redirect: "manual",
      signal: AbortSignal.any([signal, AbortSignal.timeout(requestTimeoutMs)]),
    });
    await response.body?.cancel().catch(() => {});
    return response.ok ? undefined : `the DNS hook returned ${response.status} for /${verb}`;
  } catch (error) {
    return `the DNS hook cannot be reached (${codeOf(error)})`;
  }
}
