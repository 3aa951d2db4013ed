/**
 * Checks static IP addresses of networks and services. Muster assigns its own, so any reference to a static
 * address would break.
 */
import { BlockList, isIP } from "node:net";
import { expectKeys } from "../files/expect.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type TextTree, type Tree } from "../files/tree.ts";

const addressKeys = ["ipv4_address", "ipv6_address"];
const addressPattern =
  /(?:(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?![\d.])|[0-9a-f]*:[0-9a-f:]*:[0-9a-f]*)(?:\/\d{1,3})?/gi;
const addressMessage = "is unreachable, because Muster assigns replica addresses: use the service name";
const rangeMessage = "will contain no replicas: muster net shows the ranges that each node uses";

export function checkAddresses({ tree, services }: Pick<Project, "tree" | "services">, report: Report): void {
  const fixed = new BlockList();
  const places: Tree[] = [];
  for (const { value } of services.values())
    for (const { value: member } of expectKeys(memberOf(value, "networks"), "networks", report).values())
      for (const key of addressKeys) {
        const address = memberOf(member, key);
        if (address !== undefined && addTo(fixed, textOf(address))) places.push(address);
      }
  for (const { value } of expectKeys(memberOf(tree, "networks"), "networks", report).values()) {
    const ranges = memberOf(memberOf(value, "ipam"), "config");
    for (const range of ranges?.kind === "list" ? ranges.items : [])
      if (addTo(fixed, textOf(memberOf(range, "subnet")))) places.push(range);
  }
  const [first] = places;
  if (first === undefined) return;
  for (const { value } of services.values())
    for (const text of textsOf(value)) {
      const referenced = placesIn(text.value).find(({ address }) => fixed.check(address, familyOf(address)));
      if (referenced !== undefined)
        report.refuse(text.at, `${referenced.written} ${referenced.isRange ? rangeMessage : addressMessage}`);
    }
  report.note(
    first.at,
    "static addresses are ignored: Muster assigns replica addresses, so use service names",
  );
}

function familyOf(address: string): "ipv4" | "ipv6" {
  return isIP(address) === 6 ? "ipv6" : "ipv4";
}

/** Adds an address or a range such as `172.20.0.0/16`. Returns false if the text is neither. */
function addTo(list: BlockList, text = ""): boolean {
  const [address = "", bits] = text.split("/");
  const length = isIP(address) === 6 ? 128 : 32;
  const prefix = Number(bits ?? length);
  if (isIP(address) === 0 || !Number.isInteger(prefix) || prefix < 0 || prefix > length) return false;
  list.addSubnet(address, prefix, familyOf(address));
  return true;
}

interface AddressPlace {
  /** The address as written, including the prefix length of a range. */
  readonly written: string;
  readonly address: string;
  readonly isRange: boolean;
}

function placesIn(text: string): readonly AddressPlace[] {
  const found = text.match(addressPattern) ?? [];
  return found.flatMap((written) => {
    const [address = "", bits] = written.split("/");
    return isIP(address) === 0 ? [] : [{ written, address, isRange: bits !== undefined }];
  });
}

/** Returns all strings in a service, except those under `networks`. */
function textsOf(tree: Tree): readonly TextTree[] {
  if (tree.kind === "text") return [tree];
  if (tree.kind === "list") return tree.items.flatMap(textsOf);
  if (tree.kind === "nothing") return [];
  return [...tree.entries].flatMap(([key, { value }]) => (key === "networks" ? [] : textsOf(value)));
}
