/** Has a TXT record set or removed, in the default form of lego's provider `httpreq`, which servers for many DNS services take. */
import { unescape } from "node:querystring";
import { codeOf } from "./dns.ts";

const answerMs = 60_000;

/** Undefined: done. Otherwise the cause, without the URL or anything of the answer's body. */
export async function tellHook(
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
      // A redirection would take the password elsewhere.
      redirect: "manual",
      signal: AbortSignal.any([signal, AbortSignal.timeout(answerMs)]),
    });
    await response.body?.cancel().catch(() => {});
    return response.ok ? undefined : `the DNS hook answers ${response.status} to /${verb}`;
  } catch (error) {
    return `the DNS hook cannot be reached (${codeOf(error)})`;
  }
}
