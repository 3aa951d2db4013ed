/** Translates the `ports` of a service to manifest form. */
import { listLengthMax } from "../../values/fields.ts";
import { describe } from "../../validation/check.ts";
import type { Written } from "../../schemas/text-schemas.ts";
import type { DraftValue } from "../services/draft.ts";
import { expectList, expectMap, expectText, remarkIgnored } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, writtenText, type TextTree, type Tree } from "../files/tree.ts";
import { publicKey } from "../files/extension-keys.ts";

const portKeys = [publicKey, "name", "mode", "host_ip", "target", "published", "protocol", "app_protocol"];

interface PortParts {
  readonly host: string;
  /** The published port or range. Empty means any free port. */
  readonly published: string;
  readonly target: string;
  readonly protocol: string;
  /** True for `mode: host`. */
  readonly isDirect?: boolean;
  /** The value of `x-muster-public`. */
  readonly stated?: string | undefined;
}

export function portsOf(tree: Tree | undefined, report: Report): readonly DraftValue[] {
  // Keyed by the entry's JSON, so that entries with the same address, ports and protocol are listed once.
  const ports = new Map<string, DraftValue>();
  for (const item of expectList(tree, "ports", report)) {
    const parts = item.kind === "map" ? longPort(item, report) : shortPort(item, report);
    if (parts === undefined) continue;
    for (const value of expandPorts(parts, item, report))
      ports.set(JSON.stringify(value), { value, from: item });
  }
  return [...ports.values()];
}

function shortPort(item: Tree, report: Report): PortParts | undefined {
  const text = expectText(item, "a port such as 8080:80", report);
  if (text === undefined) return undefined;
  const [numbers = "", protocol = "tcp", ...more] = text.value.trim().split("/");
  const parts = numbers.split(":");
  const target = parts.pop() ?? "";
  const published = parts.pop() ?? "";
  if (more.length > 0 || target === "") {
    report.refuse(
      text.at,
      `${describe(writtenText(text))} is not of the form [[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL]`,
    );
    return undefined;
  }
  return { host: parts.join(":"), published, target, protocol };
}

function longPort(item: Tree, report: Report): PortParts | undefined {
  const map = expectMap(item, portKeys, report);
  const stringField = (key: string): TextTree | undefined =>
    expectText(memberOf(map, key), "a string", report);
  const target = stringField("target");
  if (target === undefined) report.refuse(item.at, "target is missing: the port that the program listens on");
  if (target === undefined) return undefined;
  remarkIgnored(map, ["name", "app_protocol"], "a port is identified by its number and protocol", report);
  const mode = stringField("mode");
  if (mode !== undefined && !/^(|host|ingress)$/.test(mode.value))
    report.note(mode.at, "expected host or ingress; the port is published on every node, as with ingress");
  return {
    host: stringField("host_ip")?.value ?? "",
    published: stringField("published")?.value ?? "",
    target: target.value,
    protocol: stringField("protocol")?.value ?? "tcp",
    isDirect: mode?.value === "host",
    stated: stringField(publicKey)?.value,
  };
}

/** Expands a port range into one entry per port. */
function expandPorts(
  parts: PortParts,
  item: Tree,
  report: Report,
): readonly { readonly [key: string]: Written }[] {
  const targets = rangeOf(parts.target);
  const range = /^0*$/.test(parts.published) ? undefined : rangeOf(parts.published);
  // For a single container port and a range of published ports, Docker picks the first free one. Muster needs
  // the same port on every node, so it uses the first of the range.
  const [first = ""] = range ?? [];
  const published = targets.length === 1 && range !== undefined ? [first] : range;
  if (published !== undefined && published.length !== range?.length)
    report.remark(
      item.at,
      `the same port is published on every machine: ${first}, the first of the range`,
      /^ports/,
    );
  const problem =
    targets.length > listLengthMax
      ? `a deployment has ${listLengthMax} ports at most`
      : published !== undefined && published.length !== targets.length
        ? "both ranges must have the same length"
        : parts.host === "private" || parts.host === "public"
          ? `${parts.host} is not an address: write 0.0.0.0 for a public port, or ${publicKey}: false in the long syntax for a private one`
          : undefined;
  if (problem !== undefined) {
    report.refuse(item.at, problem);
    return [];
  }
  return targets.map((container, index) => ({
    container,
    published: published?.[index] ?? "auto",
    ...bindFieldsOf(parts.host.replace(/^\[(.*)\]$/, "$1")),
    ...(parts.stated === undefined ? {} : { public: parts.stated }),
    // `direct` publishes the port only on the replica's own node. An `auto` port always behaves that way, so
    // it needs no flag.
    ...(parts.isDirect === true && published !== undefined ? { direct: "true" } : {}),
    protocol: parts.protocol.toLowerCase(),
  }));
}

function bindFieldsOf(host: string): { readonly [key: string]: Written } {
  if (host === "") return {};
  if (host === "0.0.0.0" || host === "::") return { public: "true" };
  return host === "127.0.0.1" || host === "::1" || host === "localhost"
    ? { local: "true" }
    : { address: host };
}

/** Expands `3000-3002` to its numbers. Other text is passed through for the manifest schema to validate. */
function rangeOf(text: string): readonly string[] {
  const [, from, to] = /^(\d{1,5})-(\d{1,5})$/.exec(text) ?? [];
  if (from === undefined || to === undefined || Number(to) < Number(from)) return [text];
  return Array.from({ length: Number(to) - Number(from) + 1 }, (_, index) => `${Number(from) + index}`);
}
