/** Why a node refuses a replica, and why a replica or an update waits. */
import { commandName } from "../../problems/advice-text.ts";

export const schedulingRows = {
  // Refusals by nodes.
  shortage: "not enough {resource:text} (needs {needs:text}, {free:text} free)",
  "port-taken": "port {port} is taken by {other:deployment}",
  "host-ports-taken": {
    stored: "{other:deployment} has ports of the machine for itself already",
    shown: "{other} already uses this node's host ports",
  },
  "anti-affinity": {
    stored: "with {other:deployment}, which is to be apart from {name:text}",
    shown: "runs {other}, which must not share a node with {name}",
  },
  tainted: {
    stored: "tainted {taint}",
    special: {
      "tainted no-overlay": `has the taint no-overlay (${commandName("look-at-network")} shows why)`,
    },
  },
  "label-missing": "without {label}",
  "label-present": "with {label}",
  "per-node-limit": {
    stored: "at the limit of replicas per node",
    earlier: "with as many of its replicas as may be on a machine",
  },
  "port-limit": {
    stored: "port {port} allows only one replica per node",
    earlier: "port {port} serves one replica a node",
  },
  "host-network-limit": {
    stored: "host networking allows only one replica per node",
    earlier: "its network is the machine's, which has one replica of it at most",
  },
  "replica-limit": {
    stored: "has reached the limit of {count:number} replicas",
    earlier: "has {count:number} promises, the most it makes",
  },
  "node-limit": "a deployment runs on at most {count:number} nodes in a fleet with partial views",
  cordoned: { stored: "takes nothing new until {command:text}", shown: "is cordoned until {command}" },
  "namespace-refused": {
    stored: "takes nothing of the namespace {namespace}",
    shown: "does not accept the namespace {namespace}",
  },
  "image-refused": { stored: "takes no image {image}", shown: "does not accept the image {image}" },
  "access-refused": { stored: "takes no {access:hostAccess}", shown: "does not accept {access}" },
  "runtime-refused": "does not accept the runtime {runtime}",
  "emulation-refused": "does not accept emulated VMs",
  "runtime-missing": "the runtime {runtime} is missing ({command:text} on a node shows what to install)",
  "vm-not-prepared": "the runtime vm is not set up (run {command:text} on a node)",
  "quota-unenforced": "the kernel cannot enforce the {resource:text} limit of the namespace's quota",
  "shutting-down": "is shutting down",
  "node-stopping": "the node is leaving",
  "node-leaving": { stored: "is leaving the fleet", earlier: "leaves the fleet" },
  "disk-full": "its disk is full",
  "no-response": { stored: "did not respond to the request for offers", earlier: "no answer to the call" },
  "stale-replicas": {
    stored: "must first stop replicas that were replaced while it was down",
    earlier: "still has to stop what was replaced while it was lost",
  },
  "older-release": {
    stored: "runs an older release that does not support this spec",
    earlier: "runs an earlier release, which does not know all of the spec",
  },
  "already-released": {
    stored: "promise {id} was already released on this node",
    earlier: "promise {id} was released here already",
  },
  "award-conflict": {
    stored: "promise {id} was released here or is another one, or the node leaves",
    shown: "promise {id} was already released or conflicts with another, or the node is leaving",
  },
  "stale-epoch": "the cohort of {name} is at epoch {epoch:number}, not {awarded:number}",
  "path-missing": "there is no {path:text}",
  "cdi-unavailable": "the CDI device {device} is not available: {problem:text}",
  "virtiofsd-old":
    "QEMU's old virtiofsd would corrupt files in a VM's writable mounts; run {command:text} on that machine, or install virtiofsd 1.10 or later",
  "own-address": "{address} is the machine's own address",
  "network-address": "{address} is the network address of its subnet",
  "broadcast-address": "{address} is the broadcast address of its subnet",
  "subnet-missing": "no network interface in the subnet of {address}",
  "site-ambiguous": "a machine behind NAT takes a floating IP only if on= selects its site",
  "ports-blocked": "a firewall blocks the published ports ({chain:text})",
  "replicas-unreachable": "the overlay network reaches no replica behind a published port",
  "overlay-isolated": "the overlay network reaches no other machine",
  "no-port-open": "no replica on the machine publishes a port",
  "no-ingress-replica": "the machine has no replica of the ingress",
  "cannot-serve": "{node} cannot serve the clients of the floating IP",
  // The leader's summary.
  "nodes-refused": {
    stored: "{count:number} {nodes:node|nodes}: {reasons:causes}",
    special: {
      "{nodes:text}: not enough {resource:text} ({amounts:text}":
        "not enough {resource} on {nodes} ({amounts}",
      "{nodes:text}: this machine cannot run it: {cause:cause}": "{nodes}: cannot run the replica: {cause}",
    },
  },
  more: "and {count:number} more",
  "can-preempt": {
    stored: "lower-priority replicas can be preempted",
    earlier: "less important replicas can make room",
  },
  "was-preempted": { stored: "made room for {others:deployment}", shown: "preempted by {others}" },
  "no-nodes": { stored: "no node is available", earlier: "no node could be asked" },
  "search-incomplete": "other nodes: not all responded to the last search",
  "search-failed": "other nodes: searched without success, again within about 5 minutes",
  "all-scheduled": { stored: "all replicas have a place", shown: "all replicas are scheduled" },
  "update-blocked": {
    stored: "the update waits, and what runs goes on",
    shown: "the update is blocked, and the old replicas keep running",
  },
  "awaiting-nodes": "waits for {nodes:text}, where it ran",
  "data-away": "{who:text} for {node}, which has the data",
  "writer-away": "{who:text} for {node}, because an earlier instance may still run",
  "start-writer-node": "start {node} again or, if the lost machines are off, run {command:text}",
  "data-refused": "{who:text} data on {node}, which refuses: {reasons:causes}",
  "data-node-unfit": "{who:text} data on {node}, which is {misfit:text}",
  "start-data-node": {
    stored: "start {node} again, or give the data up: {command:text}",
    shown: "start {node} again, or abandon the data: {command}",
  },
  "change-node": {
    stored: "change {node} or the declaration so that they fit",
    shown: "change {node} or the spec so that they match",
  },
  "change-data-node": {
    stored:
      "change {node} or the declaration so that they fit, or give the data up: {list:text} names it, and {remove:text} removes it",
    shown:
      "change {node} or the spec so that they match, or abandon the data: {list} lists it, and {remove} removes it",
  },
  "no-node-fits": "no node can run {name}: {reasons:causes}",
  // Dependencies.
  "awaiting-dependency": "waits for {name} to {condition:awaited}[: {cause:cause}]",
  "dependency-reached": "{name} {condition:reached}",
  "dependency-blocked": "it {reasons:causes}",
  "dependency-failed": {
    stored: "{name} has failed[: {cause:cause}]",
    shown: "{name} failed[: {cause}]",
    special: {
      "{name} has failed: {how:ended|exited} with {code:number}": "{name} failed with exit code {code}",
      "{name} has failed: run {run:number} failed: {cause:cause}":
        "run {run} of the job {name} failed: {cause}",
    },
  },
  "dependency-rolled-back": {
    stored: "{name} was taken back[: {cause:cause}]",
    shown: "{name} was rolled back[: {cause}]",
  },
  "dependency-changed": {
    stored: "{name} was declared otherwise meanwhile",
    shown: "{name} was changed in the meantime",
  },
  "dependency-ended": "{name} has ended",
  "dependency-deleted": "{name} was deleted",
  "dependency-not-created": { stored: "{name} was not declared", shown: "{name} was not created" },
  "is-missing": "there is no such deployment",
  "is-still-missing": "there is no such deployment yet",
  "is-not-created": { stored: "it is not declared yet", shown: "it has not been created yet" },
  "is-paused": "its updates are paused",
  "is-stopped": "it is stopped",
  "has-failed": "it has failed, and is not started again",
  "has-exited": { stored: "it has ended", shown: "it has exited" },
  "has-failed-version": "its new version has failed",
  "has-older-leader": {
    stored: "its steward runs an earlier release",
    shown: "its leader runs an older release",
  },
} as const;
