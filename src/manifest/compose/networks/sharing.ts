/** Translates a service's `pid`, `ipc` and DNS settings. */
import { noDomain } from "../../../model/spec.ts";
import { describe } from "../../check.ts";
import { isLoopback } from "../../resolver-values.ts";
import type { Draft, Made } from "../services/draft.ts";
import { expectText, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, writtenText, type MapTree } from "../files/tree.ts";

/** Values that are equivalent to the default. */
const own = { pid: ["", "private"], ipc: ["", "private", "shareable"] } as const;
const advice = {
  pid: "known is host: without it a container sees its own processes",
  ipc: "known are host, private and shareable: containers that share IPC stand in one deployment, by a Muster manifest with containers",
} as const;

export function setSharing(service: MapTree, draft: Draft, report: Report): void {
  for (const key of ["pid", "ipc"] as const) {
    const text = expectText(memberOf(service, key), "a text", report);
    if (text === undefined || own[key].some((one) => one === text.value)) continue;
    if (text.value === "host") draft.set(key, "host", text);
    else report.refuse(text.at, `${describe(writtenText(text))} is not supported: ${advice[key]}`);
  }
  draft.setMap("dns", resolversOf(service, report));
}

function resolversOf(service: MapTree, report: Report): ReadonlyMap<string, Made> {
  const resolvers = new Map<string, Made>();
  const fields = { dns: "servers", dns_search: "search", dns_opt: "options" } as const;
  for (const [key, field] of Object.entries(fields)) {
    const texts = expectTexts(memberOf(service, key), "texts", report, { orText: true }).filter((text) => {
      if (text.value === "") return key === "dns_search";
      if (key !== "dns" || !isLoopback(text.value)) return true;
      report.note(text.at, `${text.value} is the container itself, which is not asked for names outside`);
      return false;
    });
    const [from] = texts;
    if (from !== undefined)
      resolvers.set(field, { value: [...new Set(texts.map(({ value }) => value || noDomain))], from });
  }
  return resolvers;
}
