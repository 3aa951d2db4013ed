/**
 * Warns where an override file or `extends` adds to a fleet-wide setting that its author probably meant to
 * replace. Compose merges in the same way, but there a second project usually runs on another machine.
 */
import { portsOf } from "../networks/port-lists.ts";
import { traefikLabelsOf } from "../traefik/labels.ts";
import { writtenOf } from "../services/programs.ts";
import { ownKeys } from "./extension-keys.ts";
import { Report } from "./report.ts";
import { memberOf, type ListTree, type MapTree, type Origin, type Tree } from "./tree.ts";

/** Takes the merged service, so that a later `!override` ends the warning. */
export function noteJoinedLists(service: MapTree, report: Report): void {
  for (const key of ownKeys) noteExtension(memberOf(service, key), report);
  notePorts(memberOf(service, "ports"), report);
  noteRouters(service, report);
}

function noteExtension(tree: Tree | undefined, report: Report): void {
  if (tree?.kind === "map") for (const { value } of tree.entries.values()) noteExtension(value, report);
  if (tree?.kind !== "list") return;
  const [earlier, later] = partsOf(tree);
  const kept = earlier.find((item) => !later.some((one) => Bun.deepEquals(writtenOf(one), writtenOf(item))));
  if (kept !== undefined)
    report.noteEach(
      tree.at,
      `this list is added to the one at ${lineOf(kept.at)}, so the service has the entries of both: to replace them, write ${tree.at.path.at(-1)}: !override [...]`,
    );
}

/** A second published port for the same container port was probably meant as a replacement, and so was an empty list. */
function notePorts(ports: Tree | undefined, report: Report): void {
  if (ports?.kind !== "list") return;
  const [earlier = [], later = []] = partsOf(ports).map((items) =>
    portsOf({ ...ports, items }, new Report()).map(({ value, from }) => {
      const field = (name: string): unknown => Reflect.get(Object(value), name);
      return { from, target: `${field("container")}/${field("protocol")}`, published: field("published") };
    }),
  );
  const inherited = earlier.filter(
    ({ published }) => published !== "auto" && later.every((one) => one.published !== published),
  );
  const doubled = inherited.find(({ target }) => later.some((one) => one.target === target));
  const kept = doubled ?? inherited[0];
  if (kept === undefined) return;
  const message = `this list is added to the one at ${lineOf(kept.from.at)}, whose port is still published: to replace it, write ports: !override [...]`;
  if (doubled === undefined && later.length > 0) report.remark(ports.at, message, /^ports/);
  else report.noteEach(ports.at, message);
}

function noteRouters(service: MapTree, report: Report): void {
  const labels = memberOf(service, "labels") ?? memberOf(memberOf(service, "deploy"), "labels");
  if (labels === undefined || service.entries.has("x-hosts")) return;
  const rules = traefikLabelsOf(service, new Report()).routers.flatMap(
    (router) => router.labels.get("rule") ?? [],
  );
  const own = rules.filter(({ from }) => isSameDefinition(from.at, labels.at));
  const kept = rules.find(({ value }) => own.every((one) => one.value !== value));
  if (own[0] !== undefined && kept !== undefined)
    report.noteEach(
      own[0].from.at,
      `the rule at ${lineOf(kept.from.at)} applies too, so the service has the hosts of both: to replace it, set the same label here, or write labels: !override`,
    );
}

/** Splits a list into the items that it inherits and those of the last list. Both are empty for a single list. */
function partsOf({ items, at: last }: ListTree): readonly [earlier: readonly Tree[], later: readonly Tree[]] {
  if (items.every(({ at }) => !isSameDefinition(at, last))) return [items, []];
  const start = items.findLastIndex(({ at }) => at.path.at(-1) === 0);
  return start > 0 ? [items.slice(0, start), items.slice(start)] : [[], []];
}

/** Returns whether two positions are in one service of one file. */
function isSameDefinition(one: Origin, other: Origin): boolean {
  return one.source === other.source && one.path[1] === other.path[1];
}

function lineOf({ source, offset }: Origin): string {
  return `${source.name}:${source.placeAt(offset).line}`;
}
