/** Volumes: refusals, moves, and the copies of replicated volumes. */

export const volumeRows = {
  // Refusals by nodes.
  "volume-elsewhere": "{volume} is on {node}",
  "volume-lookup-failed": "cannot find out which node has {volume}: {error:error}",
  "data-lookup-failed": {
    stored: "where its data is could not be found out: {error:error}",
    shown: "cannot determine where its data is: {error}",
  },
  "data-moving": "its data is moving",
  "data-moved": "its data has moved[ to {node}]",
  "data-split":
    "its volume {volume} is here, but its shared volume has moved to {node}; run {command:text} to put both on one node",
  "volume-owned":
    "volume {volume} belongs to {owner}, which has replicated it; to use its data, first run {name} without copies and with the volume shared; to start empty, give the volume another name, or {remedy:text}",
  "owner-missing": "does not run {owner} with copies: 2 and a volume {volume}",
  "no-replication": "cannot keep replicated volumes[: {missing:text}]",
  "csi-volume-refused": "volume {volume}: {cause:cause}",
  "csi-limit": "the CSI driver {driver} is at its limit of {count:number} volumes",
  "csi-topology": "accessible only from {topologies:text}",
  "csi-driver-taken": "another deployment is the CSI driver {driver}",
  // Moves.
  "move-started": "the data of {replicas:text} is being copied from {from} to {to}",
  "move-finished": "the data of {replicas:text} moved from {from} to {to}",
  "move-failed": "the data of {replicas:text} stays on {from} and was not moved to {to}: {error:error}",
  "data-abandoned": {
    stored: "the data of {replicas:text} is given up",
    shown: "the data of {replicas} was abandoned",
  },
  "primary-move-started": "replica {replica:number} moves here once this copy is current",
  "primary-move-failed": "replica {replica:number} does not move: {cause:cause}",
  "primary-moves": "it moves to {node}",
  "move-cancelled": "the move was cancelled",
  "target-unavailable": "is not available",
  // Copies.
  "first-copy": "has the first copy",
  "existing-copy": "continues with an existing copy",
  "second-copy": "gets the second copy of replica {replica:number}",
  "copy-promoted": "its copy is now the primary",
  "copy-current": "its copy of replica {replica:number} is current",
  "copy-outdated": "its copy of replica {replica:number} is outdated",
  "copy-kept": "its copy of replica {replica:number} is kept",
  "outdated-copy-kept": "its copy of replica {replica:number} is kept, although it is outdated",
  "copy-forgotten": "its copy of replica {replica:number} is forgotten; no data is lost",
  "differing-copy-forgotten": "its copy of replica {replica:number} is forgotten, although it differs",
  "copy-unusable": "its copy is unusable: {error:error}",
  "last-copy-unusable":
    'the only current copy, on {node}, is unusable: {error:error}; repair it (see "Repair an image" in docs/guides/repair-volumes.md) and run {keep:text}, or abandon it with {forget:text}',
  "copy-newer": "its copy is newer than the record, so the copies are compared again",
  "copy-older": "the copy is older than the deployment's record of it",
  "copy-restored": "the copy is older than the deployment's record of it, as after a restore from a snapshot",
  "copy-forced": "replica {replica:number} continues from this copy, which may lack writes",
  "no-usable-copy": "replica {replica:number} has no usable copy, and starts with empty volumes",
  "only-outdated-copy":
    "the copy of replica {replica:number} on {node} is outdated, and is used only if the current copy is abandoned",
  "copies-differ": "its two copies differ",
  "copies-equal": "its two copies are equal again",
  "replication-ended": "its volumes are no longer replicated",
  "cannot-grow": "the volume cannot grow: {error:error}",
  // Replicas that stop because of a volume.
  "later-copy": "another node has a later copy",
  failover: "the other copy takes over",
  "other-copy-kept": "the other copy is kept",
  "latest-data-abandoned": "its latest data is abandoned",
  "stopped-for-recovery": "the deployment is recovered",
  "volume-hung": "a volume stopped responding",
  "volume-failed": "its replicated volume failed: {error:error}",
  "volume-unmounting": "{owner} is unmounting the volume {volume}",
  "copy-missing": "its copy is missing",
  "disk-hung": "the disk or its storage daemon has not responded for {seconds:number} s",
} as const;
