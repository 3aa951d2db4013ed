/** The exact text that makes a port public or private, in each notation. */
import { anyPort, type PortSpec } from "../deployment/spec.ts";
import { exposureKey } from "./exposure.ts";

/** `alias` is a manifest's alias that publishes the port. */
export type Notation = "manifest" | "alias" | "flag" | "compose" | "kubernetes";

export function formatStatement(port: PortSpec, notation: Notation, isPublic: boolean): string {
  const { container, direct, protocol } = port;
  if (notation === "kubernetes")
    return `the annotation muster/public: "${isPublic}" on the ${direct ? "workload" : "Service"}`;
  if (notation === "alias" || (notation === "manifest" && direct))
    return `public: ${isPublic} beside published`;
  if (notation === "compose" && direct) return `x-muster-public: ${isPublic} beside published`;
  const published = port.published === anyPort ? (notation === "compose" ? "" : "auto") : port.published;
  if (notation === "compose" && !isPublic)
    return `{target: ${container}, ${published && `published: ${published}, `}${protocol === "tcp" ? "" : "protocol: udp, "}x-muster-public: false}`;
  const text = `${isPublic ? "0.0.0.0" : "private"}:${published}:${container}${protocol === "tcp" ? "" : "/udp"}`;
  return notation === "flag" ? `-p ${text}` : `"${text}"`;
}

/** Returns text such as `5432`, `53/udp` or `auto:80`. */
export function formatPortName(port: PortSpec): string {
  return exposureKey(port).replace("/tcp", "");
}

/** Matches a number that is no part of an IPv4 address or a bracketed IPv6 address. */
const portNumber = /(?<![\w.])\d+(?![\w.]|[^[]*\])/g;

/** Drops duplicates, and joins three or more texts with consecutive ports, as in `9000-9004/udp`. */
export function joinPortRanges(texts: readonly string[]): readonly string[] {
  const left = new Set(texts);
  return texts.flatMap((text) => {
    if (!left.delete(text)) return [];
    const plus = (step: number): string => text.replace(portNumber, (first) => `${Number(first) + step}`);
    if (!left.has(plus(1)) || !left.has(plus(2))) return text;
    let more = 0;
    while (left.delete(plus(more + 1))) more++;
    return text.replace(portNumber, (first) => `${first}-${Number(first) + more}`);
  });
}
