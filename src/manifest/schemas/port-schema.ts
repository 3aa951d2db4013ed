/** Schema and flags for container ports. */
import * as v from "valibot";
import { protocols, type PortSpec } from "../../model/spec.ts";
import { order } from "../canonical.ts";
import { closedObject } from "../check.ts";
import { parseFlag } from "../container-values.ts";
import { parseAddress, parsePort, parsePortNumber, parsePublishedPort, writtenPort } from "../fields.ts";
import type { Flag, Form } from "../tables/field.ts";
import { choice, field, listOf, parsedText, shortOrLong, type Written } from "./text-schemas.ts";

const portNumber = parsedText("a port number", parsePortNumber);

const portSchema = shortOrLong(
  parsedText("a port", parsePort),
  v.pipe(
    closedObject({
      container: field(portNumber, {
        type: "port number",
        meaning: "The port that the program listens on.",
        example: "80",
      }),
      published: v.optional(
        field(parsedText("a port number or auto", parsePublishedPort), {
          type: "port number, or auto",
          meaning:
            "The port for clients outside, open on every node. With `auto` a replica's node chooses a free port; `muster inspect` shows it.",
          example: "8080",
          absent: "not published",
        }),
      ),
      local: v.optional(
        field(parsedText("true or false", parseFlag), {
          type: "true or false",
          meaning:
            "The published port is for programs of the node itself, by `127.0.0.1` and `::1`; short: `127.0.0.1:8080:80`.",
          example: "true",
        }),
        "false",
      ),
      address: v.optional(
        field(parsedText("an address of a machine", parseAddress), {
          type: "IPv4 or IPv6 address",
          meaning:
            "The published port is open on this address alone, on the machines that have it; short: `192.0.2.7:5432:5432`.",
          example: "192.0.2.7",
          absent: "every address of every machine",
        }),
      ),
      direct: v.optional(
        field(parsedText("true or false", parseFlag), {
          type: "true or false",
          meaning:
            "The published port is open only on machines with a replica, and leads to that replica; a machine runs one at most (Swarm: `mode: host`).",
          example: "true",
        }),
        "false",
      ),
      protocol: v.optional(
        field(choice(protocols), {
          type: "tcp or udp",
          meaning: "The port's protocol.",
          example: "udp",
        }),
        "tcp",
      ),
    }),
    v.transform(({ container, published, local, address, direct, protocol }): PortSpec => ({
      container,
      ...(published === undefined ? {} : { published }),
      ...(local ? { local } : {}),
      ...(address === undefined ? {} : { address }),
      ...(direct ? { direct } : {}),
      protocol,
    })),
  ),
);

export const portsForm: Form<readonly PortSpec[]> = {
  schema: v.optional(listOf("a list of ports", portSchema), []),
  write: (ports) => ports.map(shortestPort),
  canonical: (ports) => ports.toSorted(byPort),
};

export const portFlags: readonly Flag[] = [
  {
    usage: "-p, --publish <port>",
    help: "[[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL], such as 8080:80, auto:80 for a port that is free, 127.0.0.1:8080:80 for the node alone, or 192.0.2.7:8080:80",
    repeats: "items",
    check: parsePort,
    others: { "-P": "-p auto:PORT for each port", "--publish-all": "-p auto:PORT for each port" },
  },
];

function byPort(a: PortSpec, b: PortSpec): number {
  return (
    a.container - b.container ||
    order(a.protocol, b.protocol) ||
    (a.published ?? -1) - (b.published ?? -1) ||
    order(a.address ?? "", b.address ?? "")
  );
}

/** Returns the short form of the port if possible, otherwise the long form. */
function shortestPort(port: PortSpec): Written {
  const { container, published, local, address, direct, protocol } = port;
  if (direct === undefined) return writtenPort(port);
  return {
    container: `${container}`,
    published: `${published}`,
    ...(local === undefined ? {} : { local: "true" }),
    ...(address === undefined ? {} : { address }),
    ...(protocol === "tcp" ? {} : { protocol }),
    direct: "true",
  };
}
