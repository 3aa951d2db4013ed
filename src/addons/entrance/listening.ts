/** The parameters that say where the entrance listens, and who stands in front of it. */
import { siteValues } from "../../model/entrance/site-values.ts";
import { httpsPort } from "../../model/entrance/site.ts";
import { statusPort } from "../../model/entrance/status.ts";
import type { Parameter, Values } from "../shipped.ts";

export interface Listening {
  readonly http: number;
  /** A site means this one by 443. */
  readonly https: number;
  /** For TLS that is passed on by name. */
  readonly further: readonly number[];
  /** Networks whose connections begin with a header of the PROXY protocol. */
  readonly balancers: readonly string[];
  /** Networks of HTTP proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed. */
  readonly trustedProxies?: readonly string[];
  /** The port that clients use for HTTPS, if a router in front forwards it to another one. */
  readonly publicHttps?: number;
}

const itemsOf = (text = ""): readonly string[] => text.split(/[\s,]+/).filter((one) => one !== "");
const portFault = (text: string) =>
  siteValues.port(text).ok ? undefined : "expected a port from 1 to 65535";

/** Enough for the published networks of a large CDN. */
const trustedProxiesMax = 256;

/** Returns undefined if an item is no address or network, or if there are too many. */
function trustedProxiesIn(text: string | undefined): readonly string[] | undefined {
  const items = itemsOf(text);
  const networks = items
    .map((item) => siteValues.addresses(item))
    .flatMap((read) => (read.ok ? read.value : []));
  return networks.length === items.length && items.length <= trustedProxiesMax ? networks : undefined;
}

export const listeningParameters: readonly Parameter[] = [
  { name: "http-port", help: "the port of plain HTTP on every machine", default: "80", fault: portFault },
  { name: "https-port", help: "the port of HTTPS on every machine", default: "443", fault: portFault },
  {
    name: "tls-ports",
    help: "more ports on which TLS is passed on by name, with commas",
    fault: (text) =>
      itemsOf(text).length <= 32 && itemsOf(text).every((one) => portFault(one) === undefined)
        ? undefined
        : "expected up to 32 ports with commas between them, such as 465,993",
  },
  {
    name: "balancers",
    help: "the addresses or networks of balancers in front that send the PROXY protocol, with commas",
    fault: (text) =>
      siteValues.addresses(itemsOf(text)).ok
        ? undefined
        : "expected up to 64 addresses or networks with commas between them, such as 192.0.2.0/28",
  },
  {
    name: "trusted-proxies",
    help: "the addresses or networks of a CDN, tunnel or HTTP proxy in front whose X-Forwarded-For is believed, with commas",
    fault: (text) =>
      trustedProxiesIn(text) === undefined
        ? `expected up to ${trustedProxiesMax} addresses or networks with commas between them, such as 192.0.2.0/28`
        : undefined,
  },
  {
    name: "public-https-port",
    help: "the port in redirects to HTTPS, if a router in front maps it to another https-port",
    fault: portFault,
  },
];

export function listeningOf(values: Values): Listening {
  const balancers = siteValues.addresses(itemsOf(values["balancers"]));
  const publicHttps = values["public-https-port"];
  return {
    http: Number(values["http-port"] ?? 80),
    https: Number(values["https-port"] ?? httpsPort),
    further: itemsOf(values["tls-ports"]).map(Number),
    balancers: balancers.ok ? balancers.value : [],
    trustedProxies: trustedProxiesIn(values["trusted-proxies"]) ?? [],
    ...(publicHttps === undefined ? {} : { publicHttps: Number(publicHttps) }),
  };
}

export const portsOf = ({ http, https, further }: Listening): readonly number[] => [http, https, ...further];

export function listeningFault(listening: Listening): string | undefined {
  const ports = portsOf(listening);
  const twice = ports.find((port, index) => ports.indexOf(port) < index);
  if (twice !== undefined)
    return `the port ${twice} is named twice among http-port, https-port and tls-ports`;
  if (listening.further.includes(httpsPort))
    return `tls-ports cannot have ${httpsPort}: it stands for https-port`;
  return ports.includes(statusPort)
    ? `the port ${statusPort} is the entrance's own: take another`
    : undefined;
}
