/**
 * The guest's connection to the replica's network namespace. Each Ethernet interface gets a tap device, and tc
 * redirects all frames between the two. The guest takes over the interface's addresses and routes, so the
 * fabric and its rules see an ordinary replica. The taps disappear with the namespace.
 */
import * as v from "valibot";
import { hostTool } from "./host-tool.ts";

export interface GuestRoute {
  /** A prefix or an address. */
  readonly to: string;
  readonly via: string | undefined;
  readonly source: string | undefined;
  readonly isLocalTable: boolean;
}

export interface GuestLink {
  readonly name: string;
  readonly tap: string;
  readonly mac: string;
  readonly mtuBytes: number;
  /** With prefix lengths. */
  readonly addresses: readonly string[];
  /** Routes without a gateway come first. */
  readonly routes: readonly GuestRoute[];
}

const tapPrefix = "vmtap";
const text = v.optional(v.string());
const linksSchema = v.array(
  v.object({
    ifname: v.string(),
    link_type: v.string(),
    flags: v.array(v.string()),
    address: v.optional(v.string(), ""),
    mtu: v.number(),
    addr_info: v.array(v.object({ local: v.string(), prefixlen: v.number(), scope: v.string() })),
  }),
);
const routesSchema = v.array(
  v.object({
    dst: v.string(),
    type: text,
    dev: text,
    gateway: text,
    prefsrc: text,
    table: text,
    protocol: text,
  }),
);

/** Creates the taps for the user `uid`, replacing those of an earlier VM in the namespace. */
export async function connectTaps(namespace: string | undefined, uid: number): Promise<readonly GuestLink[]> {
  if (namespace === undefined) return [];
  const batch = (program: string, lines: readonly string[]): Promise<string> =>
    hostTool(["nsenter", `--net=${namespace}`, program, "-json", "-batch", "-"], `${lines.join("\n")}\n`);
  const listing = await batch("ip", ["address show", "route show table all"]);
  const links = parseLinks(listing);
  await batch(
    "ip",
    links.flatMap(({ tap, mtuBytes }) => [
      ...(listing.includes(`"${tap}"`) ? [`link delete ${tap}`] : []),
      `tuntap add ${tap} mode tap user ${uid} vnet_hdr`,
      `link set ${tap} addrgenmode none mtu ${mtuBytes}`,
      `link set ${tap} up`,
    ]),
  );
  await batch(
    "tc",
    links.flatMap(({ name, tap }) => [...redirect(name, tap), ...redirect(tap, name)]),
  );
  return links;
}

function redirect(from: string, to: string): readonly string[] {
  return [
    `qdisc replace dev ${from} ingress`,
    `filter delete dev ${from} parent ffff:`,
    `filter add dev ${from} parent ffff: protocol all u32 match u8 0 0 action mirred egress redirect dev ${to}`,
  ];
}

/** Parses two lines of JSON, from `ip address show` and `ip route show table all`. */
export function parseLinks(listing: string): readonly GuestLink[] {
  const [links = "", routes = ""] = listing.split("\n");
  const configured = v
    .parse(routesSchema, JSON.parse(routes))
    .filter(({ type, protocol }) => type === undefined && protocol !== "kernel")
    .filter(({ table }) => table === undefined || table === "local")
    .toSorted((a, b) => Number(a.gateway !== undefined) - Number(b.gateway !== undefined));
  return v
    .parse(linksSchema, JSON.parse(links))
    .filter((link) => link.link_type === "ether" && link.flags.includes("UP"))
    .filter((link) => !link.ifname.startsWith(tapPrefix))
    .map((link, index) => ({
      name: link.ifname,
      tap: `${tapPrefix}${index}`,
      mac: link.address,
      mtuBytes: link.mtu,
      addresses: link.addr_info
        .filter(({ local }) => !local.startsWith("fe80:"))
        .map(({ local, prefixlen }) => `${local}/${prefixlen}`),
      routes: configured
        .filter(({ dev }) => dev === link.ifname)
        .map(({ dst, gateway, prefsrc, table }) => ({
          to: dst === "default" ? (gateway?.includes(":") === true ? "::/0" : "0.0.0.0/0") : dst,
          via: gateway,
          source: prefsrc,
          isLocalTable: table === "local",
        })),
    }));
}
