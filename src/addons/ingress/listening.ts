/** The parameters for the ingress's ports, and for the load balancers and proxies in front of it. */
import { siteValues } from "../../model/ingress/site-values.ts";
import { httpsPort } from "../../model/ingress/site.ts";
import { statusPort } from "../../model/ingress/status.ts";
import type { Parameter, Values } from "../addon.ts";

export interface Listening {
  readonly http: number;
  /** The HTTPS port. Manifests always refer to this port as 443, even if `https-port` sets another number. */
  readonly https: number;
  /** Additional ports for TLS passthrough by SNI. */
  readonly further: readonly number[];
  /** Networks whose connections begin with a PROXY protocol header. */
  readonly balancers: readonly string[];
  /** Networks of HTTP proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` headers are trusted. */
  readonly trustedProxies?: readonly string[];
  /** The port that clients use for HTTPS, if a router forwards that port to a different `https-port`. */
  readonly publicHttps?: number;
}

const itemsOf = (text = ""): readonly string[] => text.split(/[\s,]+/).filter((one) => one !== "");
const portFault = (text: string) =>
  siteValues.port(text).ok ? undefined : "expected a port from 1 to 65535";

/** Enough for the published networks of a large CDN. */
const trustedProxiesMax = 256;

/**
 * Parses the trusted proxies. Returns undefined if an item is not an address or network, or if there are too
 * many.
 */
function trustedProxiesIn(text: string | undefined): readonly string[] | undefined {
  const items = itemsOf(text);
  const networks = items
    .map((item) => siteValues.addresses(item))
    .flatMap((read) => (read.ok ? read.value : []));
  return networks.length === items.length && items.length <= trustedProxiesMax ? networks : undefined;
}

export const listeningParameters: readonly Parameter[] = [
  { name: "http-port", help: "HTTP port on every node", default: "80", fault: portFault },
  { name: "https-port", help: "HTTPS port on every node", default: "443", fault: portFault },
  {
    name: "tls-ports",
    help: "additional ports for TLS passthrough by SNI, comma-separated",
    fault: (text) =>
      itemsOf(text).length <= 32 && itemsOf(text).every((one) => portFault(one) === undefined)
        ? undefined
        : "expected up to 32 comma-separated ports, such as 465,993",
  },
  {
    name: "balancers",
    help: "addresses or networks of load balancers that send the PROXY protocol, comma-separated",
    fault: (text) =>
      siteValues.addresses(itemsOf(text)).ok
        ? undefined
        : "expected up to 64 comma-separated addresses or networks, such as 192.0.2.0/28",
  },
  {
    name: "trusted-proxies",
    help: "addresses or networks of a CDN, tunnel or HTTP proxy whose X-Forwarded-For is trusted, comma-separated",
    fault: (text) =>
      trustedProxiesIn(text) === undefined
        ? `expected up to ${trustedProxiesMax} addresses or networks, separated by commas, such as 192.0.2.0/28`
        : undefined,
  },
  {
    name: "public-https-port",
    help: "port to use in HTTPS redirects, if a router forwards it to a different https-port",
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
    return `port ${twice} is used more than once in http-port, https-port and tls-ports`;
  if (listening.further.includes(httpsPort))
    return `tls-ports cannot include ${httpsPort}, which always refers to https-port`;
  return ports.includes(statusPort)
    ? `port ${statusPort} is reserved for the status of the ingress: choose another`
    : undefined;
}
