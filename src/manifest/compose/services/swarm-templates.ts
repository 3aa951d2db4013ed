/**
 * Detects Swarm templates such as `{{.Node.Hostname}}`, which Swarm expands per task in `hostname`,
 * `environment` and volume sources.
 */
import type { Report } from "../files/report.ts";
import type { Origin } from "../files/tree.ts";

/**
 * Matches only Swarm's own placeholders, because an environment variable may hold a template that is meant
 * for the application.
 */
const template =
  /\{\{[^{}]*?(\.(?:Node\.(?:ID|Hostname|Platform)|Service\.(?:ID|Name|Labels)|Task\.(?:ID|Name|Slot)))\b/;

const instead: Readonly<Record<string, string>> = {
  Node: "to get the node's name, mount /etc/hostname or use network_mode: host",
  Service: "write the value literally",
  Task: "without hostname, replicas are named NAME-0, NAME-1 and so on, and each gets its own anonymous volumes",
};

/**
 * Returns a message if the text has a Swarm template. The message quotes only the placeholder, because the
 * rest of the text may be a password.
 */
export function templateMessage(text: string): string | undefined {
  const [, field] = template.exec(text) ?? [];
  if (field === undefined) return undefined;
  return `the Swarm template {{${field}}} is not expanded: ${instead[field.split(".")[1] ?? ""] ?? ""}`;
}

/**
 * Warns about a Swarm template in a value that can also be used unexpanded, as `docker compose` would use it.
 */
export function noteTemplate(text: string, at: Origin, report: Report): void {
  const message = templateMessage(text);
  if (message !== undefined) report.note(at, message);
}
