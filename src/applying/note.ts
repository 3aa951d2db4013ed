/** Warnings and information about a change. A note never prevents an apply. */
import type { VerifierFault } from "../model/ingress/status.ts";
import type { Blocked } from "../model/ingress/owners.ts";
import type { HostPort } from "../model/network/host-port.ts";
import type { GuestVolume } from "../model/storage/guest-volume.ts";
import type { DeploymentProblem } from "../model/problems/deployment-problem.ts";

/** A tag whose digest changed. The digests are abbreviated. */
export interface MovedTag {
  readonly image: string;
  readonly before: string;
  readonly after: string;
}

export type Note =
  | {
      readonly kind: "csi";
      readonly volume: string;
      readonly driver: string;
      readonly cause: "no-driver" | "no-fencing" | "other-data" | "not-modified";
    }
  /** A mount's `from` names no replicated volume, so the job's runs wait. */
  | {
      readonly kind: "guest-volume";
      readonly source: GuestVolume;
      readonly cause: "not-found" | "pruned" | "no-copies" | "no-volume" | "no-replica";
    }
  /** A warning or note about a line of a Kubernetes file. */
  | { readonly kind: "file"; readonly reason: string }
  /** `apply` treats a Compose service differently from `docker compose up`. */
  | { readonly kind: "compose"; readonly reason: string }
  /** The release was not recorded completely. */
  | { readonly kind: "release"; readonly reason: string }
  /** No reachable node knows whether the deployment exists. */
  | { readonly kind: "not-known"; readonly reason: string }
  /** No machine has the address of a published port. */
  | { readonly kind: "port-nowhere"; readonly place: HostPort }
  /** The clients that the published ports admit. */
  | { readonly kind: "exposure"; readonly reason: string }
  | { readonly kind: "firewall"; readonly problem: DeploymentProblem }
  /** The `metrics` label yields no scrape targets. */
  | { readonly kind: "not-scraped"; readonly reason: string }
  | { readonly kind: "sleeps-without-ports" | "sleeps-without-probe"; readonly reason: string }
  /** Other replicas may use a mount, and would not see the file locks of a VM or a gVisor sandbox. */
  | { readonly kind: "private-locks"; readonly target: string }
  /** The update stops the only replica before its successor starts. */
  | { readonly kind: "stops-first"; readonly reason: string }
  /** The change ties a service to the machine with its data. */
  | { readonly kind: "tied-down"; readonly reason: string }
  /** A shared volume with data gains or loses its second copy. */
  | { readonly kind: "volume-replicated" | "volume-made-plain" }
  /** A network volume replaces a local volume, or the reverse. */
  | { readonly kind: "volume-replaced"; readonly volume: string; readonly wasRemote: boolean }
  /** The replicas get other data in place of `source`, which is `volume NAME` or a host path. */
  | { readonly kind: "mount-replaced"; readonly source: string; readonly target: string }
  | { readonly kind: "copies-added"; readonly storageBytes: number }
  | { readonly kind: "copies-removed" | "storage-grows" }
  /** The change adds `failover: fast`, which has a price. */
  | { readonly kind: "fast-failover" }
  /** The fleet is too small for a second copy, or for an automatic failover. */
  | { readonly kind: "copies-on-one-node" | "copies-on-two-nodes" }
  /**
   * The declared template already runs. Declaring it again clears the recorded failure of a version that was
   * rolled back.
   */
  | { readonly kind: "ends-failure" }
  /** An unchanged job runs again, because its data was replaced. */
  | { readonly kind: "job-outdated" }
  /** A new version starts without a new run of the job that it waits for. */
  | { readonly kind: "job-skipped"; readonly job: string }
  /** The deployment's namesake in another namespace writes to the same host path. */
  | { readonly kind: "shared-directory"; readonly path: string; readonly other: string }
  /** Bind-mounted files have changed since a replica started. */
  | { readonly kind: "files-edited"; readonly paths: readonly string[] }
  /** The deployment has hosts, but the fleet has no ingress. */
  | { readonly kind: "no-entrance" }
  /** The port for an ingress host name was guessed, or is missing. */
  | { readonly kind: "host-port"; readonly reason: string }
  /** Another namespace or deployment owns one of the host names. `name` is the host plus its path or port. */
  | (Blocked & {
      readonly kind: "host-taken";
      readonly host: string;
      readonly name: string;
      readonly takenBy: string;
    })
  /** The ingress would refuse all requests, because it cannot use the verifier of a host's `auth`. */
  | (VerifierFault & { readonly kind: "verifier" })
  /** Shared volumes force several deployments onto one node. */
  | {
      readonly kind: "gathered";
      readonly names: readonly string[];
      readonly volumes: readonly string[];
      readonly replicas: number;
    }
  /** Shared volumes force all replicas of this deployment onto one node. */
  | {
      readonly kind: "replicas-gathered";
      readonly replicas: number | "everywhere";
      readonly volumes: readonly string[];
    }
  /** A tag points to a new image, and the planned change pulls that image. */
  | ({ readonly kind: "image-brought" } & MovedTag)
  /** A tag points to a new image, which is pulled only with `pull`. */
  | ({ readonly kind: "image-not-brought" } & MovedTag)
  /** A newer image was loaded under a tag, and the next version gets it. */
  | ({ readonly kind: "image-loaded" } & MovedTag)
  /** A new version keeps its image, because the last load of the tag was rolled back. */
  | ({ readonly kind: "load-skipped" } & MovedTag)
  | { readonly kind: "tag-not-known"; readonly image: string; readonly reason: string };
