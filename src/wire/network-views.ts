/**
 * Schemas of the network views that nodes exchange. With the API's strict rules, they also describe API
 * responses.
 */
import * as v from "valibot";
import {
  packetPlaces,
  type NameView,
  type NodeNetworkView,
  type TraceView,
} from "../model/network/network-views.ts";
import { protocols } from "../model/spec.ts";
import type { Checked, FieldsOf } from "./template.ts";
import { peerViewRules, type ViewRules } from "./views.ts";

const text = v.string();

function described<T>(schema: Checked<T>, words: string): Checked<T> {
  return v.pipe(schema, v.description(words));
}

export function nodeNetworkViewOf(is: ViewRules): Checked<NodeNetworkView> {
  return is.object({
    node: text,
    nodeName: text,
    address: v.exactOptional(text),
    block: v.exactOptional(
      described(text, "The IPv4 addresses of its replicas; absent while it has no part in the network."),
    ),
    encryption: is.word(["none", "partly", "wireguard"]),
    plain: v.exactOptional(
      described(
        v.array(is.object({ peer: v.exactOptional(text), reason: text })),
        "To whom packets go without encryption, and why; without a peer, it is why all do.",
      ),
    ),
    mtuBytes: described(is.count, "Largest packet that a replica sends to one on another machine."),
    roundTripMs: v.exactOptional(
      described(v.number(), "Through the tunnel to it and back, from the node that answers."),
    ),
    silent: v.exactOptional(
      described(
        v.array(
          is.object({
            node: text,
            nodeName: text,
            address: text,
            port: described(is.count, "UDP port of that machine that packets go to."),
            isHeard: described(v.boolean(), "Its own packets arrive: only the way there is closed."),
          }),
        ),
        "Machines from which nothing comes back through the tunnel.",
      ),
    ),
    problems: described(
      v.array(text),
      "Why it has no part in the network, or which machines it does not reach, and why.",
    ),
    helps: v.exactOptional(is.helps),
    repairs: described(
      v.array(is.object({ atMs: is.count, what: text })),
      "What somebody else had removed or changed, and is back.",
    ),
    heldPorts: described(
      v.array(
        is.object({
          port: is.count,
          protocol: is.word(protocols),
          address: v.exactOptional(described(text, "Absent: on every address.")),
          namespace: text,
          name: text,
          holder: text,
        }),
      ),
      "Published ports that lead elsewhere on this node.",
    ),
    firewall: v.exactOptional(
      described(
        v.array(
          is.object({
            chain: described(text, "Family, table and chain."),
            stopsIn: described(v.boolean(), "What others send to published ports."),
            stopsOut: described(v.boolean(), "What replicas send out of the fleet, or the answers."),
          }),
        ),
        "Chains of a firewall that drop or reject what the machine forwards; absent where none is seen.",
      ),
    ),
    addresses: v.exactOptional(
      described(v.array(text), "All that the machine has for itself, by which others may reach it."),
    ),
  } satisfies FieldsOf<NodeNetworkView>);
}

export function nameViewOf(is: ViewRules): Checked<NameView> {
  return is.object({
    query: text,
    from: described(text, "The namespace of the replica that asks."),
    records: v.array(is.object({ type: text, value: text })),
    namespace: text,
    name: text,
    deployment: text,
    others: v.exactOptional(
      described(v.array(text), "Which more have the name in common with it; absent: none."),
    ),
    callers: v.exactOptional(
      described(v.array(text), "Who of the asking namespace is let in; absent: everybody."),
    ),
    replicas: v.array(is.object({ replica: is.count, nodeName: text, ipv4: text, ipv6: text })),
    group: text,
    index: described(is.count, "The log index that the answer reflects."),
    isFresh: described(v.boolean(), "False when it is the last that was heard."),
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
              detail: text,
              advice: v.exactOptional(text),
              helps: v.exactOptional(is.helps),
            }),
          ),
          "Up to the first that does not let it pass.",
        ),
      }),
    ),
    others: described(is.count, "Replicas that were not looked at."),
  } satisfies FieldsOf<TraceView>);
}

export const nodeNetworkViewSchema = nodeNetworkViewOf(peerViewRules);
