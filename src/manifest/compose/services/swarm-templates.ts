/** `{{.Node.Hostname}}` and its like, which Swarm fills in for each task in `hostname`, `environment` and the sources of volumes. */
import type { Report } from "../files/report.ts";
import type { Origin } from "../files/tree.ts";

/** Programs have templates of their own in variables, which `docker compose` hands on: only these names are Swarm's. */
const template =
  /\{\{[^{}]*?(\.(?:Node\.(?:ID|Hostname|Platform)|Service\.(?:ID|Name|Labels)|Task\.(?:ID|Name|Slot)))\b/;

const instead: Readonly<Record<string, string>> = {
  Node: "the machine's name is in a mount of /etc/hostname, and is the host name with network_mode: host",
  Service: "write the value down",
  Task: "replicas of a service without a hostname are called NAME-0, NAME-1 and so on, and a volume that is only a target is each one's own",
};

/** Undefined: the text has none. It shows nothing else of the text, which may be a password. */
export function templateWords(text: string): string | undefined {
  const [, field] = template.exec(text) ?? [];
  if (field === undefined) return undefined;
  return `{{${field}}} is Swarm's, and is not filled in here: ${instead[field.split(".")[1] ?? ""] ?? ""}`;
}

/** Where the text is of use as it stands, as it is with `docker compose`. */
export function tellTemplate(text: string, at: Origin, report: Report): void {
  const words = templateWords(text);
  if (words !== undefined) report.note(at, words);
}
