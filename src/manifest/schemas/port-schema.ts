/** Schema and flags for container ports. */
import * as v from "valibot";
import type { PortSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { order } from "../canonical.ts";
import { closedObject } from "../validation/check.ts";
import { parseFlag } from "../values/container.ts";
import {
  parseAddress,
  parsePort,
  parsePortNumber,
  parsePublishedPort,
  writtenPort,
  type StatedPort,
} from "../values/fields.ts";
import type { Flag, Form } from "../tables/field.ts";
import { choice, field, listOf, parsedText, shortOrLong, type Written } from "./text-schemas.ts";
import { protocols } from "../../model/network/protocol.ts";
import { publicEntry } from "./exposure-schema.ts";

const portNumber = parsedText("a port number", parsePortNumber);

const portSchema = shortOrLong(
  parsedText("a port", parsePort),
  v.pipe(
    closedObject({
      container: field(portNumber, {
        type: "port number",
        meaning: "Port that the container listens on.",
        example: "80",
      }),
      published: v.optional(
        field(parsedText("a port number or auto", parsePublishedPort), {
          type: "port number, or auto",
          meaning:
            "Port to open on every node, or only on nodes with a replica in a fleet with partial views. With `auto`, the replica's node picks a free port, which `muster inspect` shows.",
          example: "8080",
          absent: "not published",
        }),
      ),
      public: publicEntry,
      local: v.optional(
        field(parsedText("true or false", parseFlag), {
          type: "true or false",
          meaning:
            "Publishes the port only on the node's loopback addresses, `127.0.0.1` and `::1`. Short form: `127.0.0.1:8080:80`.",
          example: "true",
        }),
        "false",
      ),
      address: v.optional(
        field(parsedText("an address of a machine", parseAddress), {
          type: "IPv4 or IPv6 address",
          meaning:
            "Publishes the port only on this address, on the nodes that have it. Short form: `192.0.2.7:5432:5432`.",
          example: "192.0.2.7",
          absent: "all addresses of all nodes",
        }),
      ),
      direct: v.optional(
        field(parsedText("true or false", parseFlag), {
          type: "true or false",
          meaning:
            "Publishes the port only on nodes that run a replica, and routes it to the local replica (Swarm: `mode: host`). Each node then runs at most one replica.",
          example: "true",
        }),
        "false",
      ),
      protocol: v.optional(
        field(choice(protocols), {
          type: "tcp or udp",
          meaning: "Protocol of the port.",
          example: "udp",
        }),
        "tcp",
      ),
    }),
    v.transform(({ container, published, local, address, direct, protocol, ...stated }): StatedPort => ({
      container,
      ...omitUndefined({ published, public: stated.public }),
      ...(local ? { local } : {}),
      ...omitUndefined({ address }),
      ...(direct ? { direct } : {}),
      protocol,
    })),
  ),
);

/** `0.0.0.0` and `[::]` each mean all addresses, so Docker's pair of them is one port. */
const withoutRepeats = v.filterItems<StatedPort[]>(
  (port, at, all) => port.public !== true || all.findIndex((one) => Bun.deepEquals(one, port)) === at,
);

export const portsForm: Form<readonly PortSpec[]> = {
  schema: v.optional(v.pipe(listOf("a list of ports", portSchema), withoutRepeats), []),
  write: (ports) => ports.map(shortestPort),
  canonical: (ports) => ports.toSorted(byPort),
};

export const portFlags: readonly Flag[] = [
  {
    usage: "-p, --publish <port>",
    help: "[[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL], such as 8080:80 for private clients, 0.0.0.0:8080:80 for everyone, 127.0.0.1:8080:80 for loopback only, or auto:80 for any free port; 80 and 443 are public unless ADDRESS is private",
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
function shortestPort(port: StatedPort): Written {
  const { container, published, local, address, direct, protocol } = port;
  if (direct === undefined) return writtenPort(port);
  return {
    container: `${container}`,
    published: `${published}`,
    ...(local === undefined ? {} : { local: "true" }),
    ...omitUndefined({ address, public: port.public?.toString() }),
    ...(protocol === "tcp" ? {} : { protocol }),
    direct: "true",
  };
}
