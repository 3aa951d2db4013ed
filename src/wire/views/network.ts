/**
 * Schemas of the network views that nodes exchange. With the API's strict rules, they also describe API
 * responses.
 */
import * as v from "valibot";
import {
  packetPlaces,
  type NameView,
  type LossyLinkView,
  type NodeNetworkView,
  type TraceView,
} from "../../model/network/network-views.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import { peerViewRules } from "./deployments.ts";
import { aliasMapSchema, reachEntries } from "../schemas/scalars.ts";
import { protocols } from "../../model/network/protocol.ts";
import type { ViewRules } from "./view-rules.ts";

const text = v.string();

function described<T>(schema: Checked<T>, description: string): Checked<T> {
  return v.pipe(schema, v.description(description));
}

function lossyLinksOf(is: ViewRules): Checked<readonly LossyLinkView[]> {
  return described(
    v.array(
      is.object({
        node: text,
        nodeName: text,
        percent: described(is.count, "The share of recent pings to that machine without a reply."),
        isAvoided: described(
          v.boolean(),
          "Replicas on that machine get no new connections from here while others are ready.",
        ),
      }),
    ),
    "The links of this node that lose packets; absent if there are none.",
  );
}

export function nodeNetworkViewOf(is: ViewRules): Checked<NodeNetworkView> {
  return is.object({
    node: text,
    nodeName: text,
    address: v.exactOptional(text),
    block: v.exactOptional(
      described(
        text,
        "The IPv4 subnet of the node's replicas; absent while the node is not part of the network.",
      ),
    ),
    encryption: is.word(["none", "partly", "wireguard"]),
    plain: v.exactOptional(
      described(
        v.array(is.object({ peer: v.exactOptional(text), reason: text })),
        "Peers whose traffic is not encrypted, and why. An entry without a peer applies to all peers.",
      ),
    ),
    mtuBytes: described(
      is.count,
      "The largest packet that a replica can send to a replica on another machine.",
    ),
    roundTripMs: v.exactOptional(
      described(v.number(), "Round-trip time through the tunnel, measured from the responding node."),
    ),
    paths: v.exactOptional(
      described(
        v.array(
          is.object({
            node: text,
            nodeName: text,
            kind: is.word(["direct", "punched", "relayed"]),
            relayName: v.exactOptional(text),
          }),
        ),
        "Present only on an outbound-only node: the working paths of its replica traffic to other nodes.",
      ),
    ),
    silent: v.exactOptional(
      described(
        v.array(
          is.object({
            node: text,
            nodeName: text,
            address: text,
            port: described(is.count, "The UDP port on that machine to which packets are sent."),
            isHeard: described(
              v.boolean(),
              "Packets from that machine arrive here, so only the outbound direction is blocked.",
            ),
          }),
        ),
        "Machines that do not respond through the tunnel.",
      ),
    ),
    lossyLinks: v.exactOptional(lossyLinksOf(is)),
    problems: described(
      v.array(text),
      "Why the node is not part of the network, or which machines it cannot reach and why.",
    ),
    helps: v.exactOptional(is.helps),
    repairs: described(
      v.array(is.object({ atMs: is.count, what: text })),
      "Network settings that other software had removed or changed, and that Muster restored.",
    ),
    heldPorts: described(
      v.array(
        is.object({
          port: is.count,
          protocol: is.word(protocols),
          address: v.exactOptional(described(text, "If absent, the port is published on every address.")),
          namespace: text,
          name: text,
          holder: text,
        }),
      ),
      "Published ports that are already in use by something else on this node.",
    ),
    firewall: v.exactOptional(
      described(
        v.array(
          is.object({
            chain: described(text, "The nftables family, table and chain."),
            stopsIn: described(v.boolean(), "The chain blocks inbound traffic to published ports."),
            stopsOut: described(
              v.boolean(),
              "The chain blocks traffic from replicas to destinations outside the fleet, or its replies.",
            ),
          }),
        ),
        "Firewall chains that drop or reject forwarded traffic; absent if none was found.",
      ),
    ),
    addresses: v.exactOptional(
      described(v.array(text), "All addresses of the machine at which others may reach it."),
    ),
  } satisfies FieldsOf<NodeNetworkView>);
}

export function nameViewOf(is: ViewRules): Checked<NameView> {
  const replicas = v.array(is.object({ replica: is.count, nodeName: text, ipv4: text, ipv6: text }));
  return is.object({
    query: text,
    from: described(text, "The namespace from which the name is resolved."),
    records: v.array(is.object({ type: text, value: text })),
    namespace: text,
    name: text,
    deployment: text,
    others: v.exactOptional(
      described(v.array(text), "Other deployments that share the name; absent if there are none."),
    ),
    callers: v.exactOptional(
      described(
        v.array(text),
        "The callers in the querying namespace that are allowed to connect; absent if all are.",
      ),
    ),
    callerPorts: reachEntries.allowPorts,
    replicas,
    members: v.exactOptional(
      described(
        v.array(
          is.object({
            name: text,
            alias: aliasMapSchema,
            callers: v.exactOptional(v.array(text)),
            callerPorts: reachEntries.allowPorts,
            replicas,
          }),
        ),
        "For an alias map, each deployment that has the alias. The other fields describe the first.",
      ),
    ),
    group: text,
    index: described(is.count, "The log index that the response reflects."),
    isFresh: described(v.boolean(), "False if the data is cached and may be out of date."),
  } satisfies FieldsOf<NameView>);
}

export function traceViewOf(is: ViewRules): Checked<TraceView> {
  return is.object({
    from: text,
    to: text,
    paths: v.array(
      is.object({
        to: text,
        nodeName: text,
        passes: v.boolean(),
        steps: described(
          v.array(
            is.object({
              nodeName: text,
              at: is.word([...packetPlaces, "agent"]),
              passes: v.boolean(),
              isRefused: v.exactOptional(v.literal(true)),
              detail: text,
              advice: v.exactOptional(text),
              helps: v.exactOptional(is.helps),
            }),
          ),
          "The steps of the path, up to the first that blocks the packet.",
        ),
      }),
    ),
    others: described(is.count, "Number of further replicas that were not traced."),
  } satisfies FieldsOf<TraceView>);
}

export const nodeNetworkViewSchema = nodeNetworkViewOf(peerViewRules);

export const copyLinkFields = { from: text, to: text, usesOverlay: v.boolean(), passes: v.boolean() };
