/** The status of replicas and containers, as nodes report it. */

export const replicaRows = {
  // Exits.
  exited: "exited with {code:number}",
  "reported-exit": { stored: "ended with {code:number}", shown: "exited with {code}" },
  "oom-killed": "killed: out of memory",
  "exit-unobserved": {
    stored: "ended, and nobody saw how (the machine or its monitor stopped)",
    shown: "exited with an unknown status (the machine or its monitor stopped)",
  },
  "exit-on-leave": {
    stored: "ended when its machine left the fleet, and nobody saw how",
    shown: "exited with an unknown status when its machine left the fleet",
  },
  ended: "ended",
  "ended-without-code": "ended without an exit code",
  "exit-code-unknown": "its exit code is unknown",
  "daemon-lost-container":
    "its exit code is unknown: {daemon:text} no longer has the container, or does not respond",
  "vm-stopped": "the VM's kernel panicked or shut down before the program exited",
  "slow-stop":
    "was killed {timeout:text} after its stop signal, and clients wait during a stop: handle the signal, or set init: true",
  "restart-limit": "{cause:cause}; not started again: restartLimit is {limit:number}",
  restarted: "restart {count:number}[: {exit:exit}]",
  "container-exit": "{container} {cause:cause}",
  named: "{name}: {cause:cause}",
  "disk-limit": "it used {used} MiB of the node's disk, over its limit of {limit} MiB",
  "scratch-limit":
    "it used {used} MiB of the node's disk with its scratch files, over its limit of {limit} MiB",
  "virtiofsd-exited": "virtiofsd, which serves the VM's mounts, exited with code {code}",
  // Stops that the node decides.
  "restart-requested": { stored: "a restart was asked for", shown: "a restart was requested" },
  "machine-shutdown": "its machine was shut down",
  "stopped-for-move": "stopped while its data moves",
  "stopped-for-restore": "stopped while its data is restored",
  "sidecar-stopped": {
    stored: "stopped because the other containers have ended",
    shown: "stopped because the other containers exited",
  },
  "stopped-while-idle": "stopped while idle",
  "exit-message": "exit message: {output:output}",
  "time-limit": "reached its time limit of {seconds:number} s",
  "other-build": {
    stored: "the machine has another build",
    shown: "the machine runs a different Muster build",
  },
  "network-gone": "the replica's network is gone",
  "scratch-full": "its scratch directory is full",
  "cannot-run": {
    stored: "this machine cannot run it: {error:error}",
    shown: "the node cannot run the replica: {error}",
  },
  preempted: {
    stored: "made room for {other:deployment}, which is more important",
    shown: "preempted by {other}, which has a higher priority",
  },
  "stopped-for-leave": { stored: "the node leaves the fleet", shown: "the node is leaving the fleet" },
  "withdrawn-for-leave": { stored: "its node leaves the fleet", shown: "its node is leaving the fleet" },
  "cloned-machine": "this machine is a copy of another one",
  "not-in-deployment": {
    stored: "its cohort does not want it any more",
    shown: "no longer part of the deployment",
  },
  superseded: "superseded by another cohort of this deployment",
  "not-on-node": { stored: "not in this node's book", shown: "the node has no such replica" },
  // Leases.
  "lease-expired": { stored: "its lease ended: {cause:cause}", shown: "its lease expired: {cause}" },
  "awaiting-lease": "waits for its lease: {cause:cause}",
  "lease-over": { stored: "its lease is over", shown: "its lease has expired" },
  "lease-not-requested":
    "the agent could not ask for a renewal, because it was paused or could not write to its disk",
  "agent-down": "the agent was not running, and so could not ask for a renewal",
  "lease-not-renewed": {
    stored: "no majority of its deployment's voters could be asked whether it may run on",
    shown: "a quorum of the deployment's voters was unreachable",
  },
  "lease-not-granted": {
    stored: "no majority of its deployment's voters has answered",
    shown: "a quorum of the deployment's voters is unreachable",
  },
  "lease-not-recorded": "the node cannot record the lease: {error:error}",
  // Waits.
  "awaiting-previous": "waiting for the previous replica ({promise}) to stop on this node",
  "awaiting-snapshot": "waiting for another replica's snapshot",
  "awaiting-hook": "waiting for the postStart hook to finish",
  "awaiting-mount": "waiting for its volumes to be mounted",
  "awaiting-port": "waiting up to {seconds:number} s for {ports:text} to open",
  "ready-without-port": "nothing is listening on {ports:text}; treated as ready anyway",
  "containers-not-started": "its containers have not all started",
  "probes-not-passed": "its probes have not succeeded",
  "not-listening": "nothing is listening on port {ports:text}",
  // Failed steps.
  "image-pull-failed": {
    stored: "cannot get the image: {error:error}",
    shown: "image pull failed: {error}",
    special: {
      "cannot get the image: there is no image {image}[: {detail:text}]":
        "image {image} not found[: {detail}]",
    },
  },
  "create-failed": "cannot create the container: {error:privateError}",
  "start-failed": "cannot start the container: {error:privateError}",
  "post-start-failed": "the postStart hook failed: {error:privateError}",
  "pre-stop-failed": {
    stored: "cannot run the hook before the stop: {error:privateError}",
    shown: "cannot run the preStop hook: {error}",
  },
  "attach-failed": "cannot prepare the network: {error:error}",
  "stop-failed": "cannot stop the container: {error:error}",
  "kill-failed": "cannot kill the container: {error:error}",
  "remove-failed": "cannot remove the container: {error:error}",
  "detach-failed": "cannot remove the network: {error:error}",
  "mount-failed": "cannot mount the volumes: {error:error}",
  "unmount-failed": "cannot unmount the volumes: {error:error}",
  "warm-start-failed": "warm start failed: {error:error}",
  // Errors that failed steps quote.
  "exec-failed": "exec: {error:privateError}",
  "hook-failed": {
    stored: "the hook before the stop failed: {result:cause}",
    shown: "the preStop hook failed: {result}",
  },
  "image-missing": "there is no image {image}",
  "pinned-image-gone": {
    stored:
      "the registry no longer has the {image} of this version ({digest}); {command:text} --pull always takes what the tag means now",
    shown:
      "the registry no longer has the {image} of this version ({digest}); {command} --pull always uses the tag's current image",
  },
  "foreign-file": {
    stored: "{path:text} was sealed by another fleet: declare its content anew",
    shown: "{path} was encrypted by another fleet: apply its content again",
  },
  "foreign-config": {
    stored: "the {kind} {name} was sealed by another fleet: set it anew",
    shown: "the {kind} {name} was encrypted by another fleet: set it again",
  },
  "secret-key-missing":
    "a secret is encrypted with a rotated key that this machine does not have; waiting for the key",
  "config-missing": {
    stored: "its deployment has no copy of {name}: declare it anew",
    shown: "its deployment has no copy of {name}: apply the deployment again",
  },
  "address-taken": "address {address} is taken by {other:deployment}",
  // Probes and their results.
  "in-start-period": "still starting, within the time that the health check of its image allows",
  "probe-failed": "{purpose} probe failed: {result:cause}",
  probed: "{purpose} probe: {result:cause}",
  "exited-with-output": "exited with {code:number}: {output:output}",
  "command-failed": "cannot run the command",
  "probe-timeout": { stored: "no answer in {ms:number} ms", shown: "no response within {ms} ms" },
  "probe-aborted": { stored: "no answer in time", shown: "timed out" },
  "no-address": "the replica has no address",
  connected: "connected",
  "connection-refused": "connection refused",
  "http-status": "HTTP {status:number}",
  "grpc-status": "gRPC status {status}",
  "grpc-no-response": "no response to the gRPC health check",
  "grpc-health": "{status:UNKNOWN|SERVING|NOT_SERVING|SERVICE_UNKNOWN}",
  "grpc-other-health": "status {status:number}",
  // Resource limits.
  "memory-limit": "out of memory, {processes:text} killed",
  "pids-limit": "pids limit reached, {processes:text} refused",
} as const;
