/** The settings that select the transports of an agent. */
import {
  isWebSocketAddress,
  transportNames,
  type TransportName,
} from "../../../model/fleet/websocket-address.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { NodeOptions } from "../../../node/options.ts";
import { parseAddress } from "../../terminal/flags.ts";

/** The WebSocket port of a node that also has the TLS transport. */
export const webSocketPortDefault = 7480;
/** The longest address that fits in an invite. */
const urlLengthMax = 128;

/** Leaves room in a member record's address for a scheme, and for the two node IDs of a relayed address. */
const advertisedLengthMax = 200;

export function parseAdvertised(text: string): Outcome<string, string> {
  if (text.includes(","))
    return refused("is a list; give one address, or omit it to advertise the machine's own");
  const address = parseAddress(text);
  return address.ok && address.value.length > advertisedLengthMax
    ? refused(
        `is longer than the ${advertisedLengthMax} characters that other nodes accept; use an IP address`,
      )
    : address;
}

export function parseTransport(text: string): Outcome<TransportName, string> {
  const name = transportNames.find((known) => known === text.toLowerCase());
  return name === undefined ? refused(`is not one of ${transportNames.join(", ")}`) : ok(name);
}

/** Parses the URL of a reverse proxy. The result always has a path, unlike an agent's own address. */
export function parseWebSocketUrl(text: string): Outcome<string, string> {
  const url = URL.parse(text);
  if (url === null || !isWebSocketAddress(url.href))
    return refused(
      "is not a WebSocket URL such as wss://fleet.example.com/n1; write wss:// in place of https://",
    );
  if (!/^wss?:\/\/[\w.:[\]-]+\/[\w./~%-]*$/.test(url.href))
    return refused("may have only a host, a port, and a path of letters, digits and . _ ~ % - /");
  if (/\/[0-9a-f]{32}$/.test(url.pathname))
    return refused("ends in 32 hex digits, like the address of a node behind a relay; choose another path");
  return url.href.length > urlLengthMax ? refused(`is longer than ${urlLengthMax} characters`) : ok(url.href);
}

/** Parses `host:port` or a WebSocket URL. */
export function parseJoinAddress(text: string): Outcome<string, string> {
  if (!text.includes("://")) return parseAddress(text);
  const url = parseWebSocketUrl(text);
  return url.ok && /^ws:\/\/[^/]+:\d+$/i.test(text) ? ok(text.toLowerCase()) : url;
}

interface TransportConfig {
  readonly transport?: readonly TransportName[];
  readonly websocketListen?: string;
  readonly websocketUrl?: string;
  readonly advertise?: string;
  readonly join?: readonly string[];
}

/** Returns the transports. The default is `websocket` if all join addresses are URLs. Throws ProblemError. */
export function transportsOf({
  transport = [],
  join = [],
  websocketListen,
  websocketUrl,
}: TransportConfig): readonly TransportName[] {
  const implied = join.length > 0 && join.every(isWebSocketAddress) ? "websocket" : "tls";
  const transports: readonly TransportName[] = transport.length > 0 ? transport : [implied];
  if (transports.includes("websocket") || (websocketListen ?? websocketUrl) === undefined) return transports;
  throw new ProblemError({
    code: "invalid-request",
    message: `${websocketUrl === undefined ? "--websocket-listen" : "--websocket-url"} requires the WebSocket transport`,
    next: "add --transport tls,websocket",
  });
}

export function webSocketOptions(config: TransportConfig, listen: string): Pick<NodeOptions, "webSocket"> {
  const transports = transportsOf(config);
  if (!transports.includes("websocket")) return {};
  const isOnly = !transports.includes("tls");
  const usual = isOnly ? listen : listen.replace(/\d+$/, String(webSocketPortDefault));
  const isLoopback = /^(127\.|\[::1\]|localhost:)/.test(config.websocketListen ?? usual);
  if (isOnly && isLoopback && config.websocketUrl !== undefined && config.advertise === undefined)
    throw new ProblemError({
      code: "invalid-request",
      message:
        "with only a WebSocket listener on loopback, other nodes would know no address of this machine for replica traffic",
      next: "add --advertise with this machine's address, or use --transport tls,websocket",
    });
  return { webSocket: { isOnly, listen: config.websocketListen ?? usual, url: config.websocketUrl } };
}
