/** Translates a service's `pid`, `ipc` and DNS settings. */
import { noDomain } from "../../../model/deployment/spec.ts";
import { describe } from "../../validation/check.ts";
import { isLoopback } from "../../values/dns.ts";
import type { Draft, DraftValue } from "../services/draft.ts";
import { expectText, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, writtenText, type MapTree } from "../files/tree.ts";

/** Values that are equivalent to the default. */
const own = { pid: ["", "private"], ipc: ["", "private", "shareable"] } as const;
const advice = {
  pid: "only host is allowed; by default a container sees only its own processes",
  ipc: "use host, private or shareable; to share IPC between containers, put them in one deployment with a Muster manifest",
} as const;

export function setSharing(service: MapTree, draft: Draft, report: Report): void {
  for (const key of ["pid", "ipc"] as const) {
    const text = expectText(memberOf(service, key), "a string", report);
    if (text === undefined || own[key].some((one) => one === text.value)) continue;
    if (text.value === "host") draft.set(key, "host", text);
    else report.refuse(text.at, `${describe(writtenText(text))} is not supported: ${advice[key]}`);
  }
  draft.setMap("dns", resolversOf(service, report));
}

function resolversOf(service: MapTree, report: Report): ReadonlyMap<string, DraftValue> {
  const resolvers = new Map<string, DraftValue>();
  const fields = { dns: "servers", dns_search: "search", dns_opt: "options" } as const;
  for (const [key, field] of Object.entries(fields)) {
    const texts = expectTexts(memberOf(service, key), "strings", report, { orText: true }).filter((text) => {
      if (text.value === "") return key === "dns_search";
      if (key !== "dns" || !isLoopback(text.value)) return true;
      report.note(
        text.at,
        `the DNS server ${text.value} is ignored, because it is the container's own loopback address`,
      );
      return false;
    });
    const [from] = texts;
    if (from !== undefined)
      resolvers.set(field, { value: [...new Set(texts.map(({ value }) => value || noDomain))], from });
  }
  return resolvers;
}
