/** Sets of phrases that a field of a cause selects from. Each phrase has a stored text, and may have a shown text. */

export const phrases = {
  awaited: { running: ["be started"], ready: ["be ready"], ended: ["end well", "complete"] },
  reached: { running: ["has been started"], ready: ["is ready"], ended: ["has ended well", "has completed"] },
  otherLineage: {
    partition: ["where this cohort was not heard", "on the other side of a network partition"],
    record: ["last, as its guardians know", "according to the cohort record"],
  },
  conflict: {
    spec: ["changed here as well", "it was changed here too"],
    guarantee: ["its replicas here have another guarantee", "the replicas here have a different guarantee"],
    data: ["newer images have its data here", "newer images have used its data here"],
  },
  hostAccess: {
    program: ["program of the machine", "a host process"],
    runtime: ["runtime but runc, crun and runsc", "a custom runtime executable or shim"],
    privileged: ["privileged container", "a privileged container"],
    capabilities: ["container with added capabilities", "a container with added capabilities"],
    "system-calls": ["container with all system calls", "a container without a system call filter"],
    devices: ["container with devices of the machine", "a container with host devices"],
    network: ["replica in the machine's network", "a replica with host networking"],
    pid: ["replica that sees the machine's processes", "a replica in the host's PID namespace"],
    ipc: ["replica with the machine's IPC", "a replica in the host's IPC namespace"],
    paths: ["container with paths of the machine", "a container that mounts host paths"],
    "network-volumes": ["container with an NFS or SMB volume", "a container with an NFS or SMB volume"],
    csi: [
      "CSI driver or custom CSI volume",
      "a CSI driver, or a CSI volume with its own id, parameters, secret or fsType",
    ],
    api: ["replica with api", "a replica with API access"],
    snapshots: ["container that mounts a snapshot", "a container that mounts a snapshot"],
    reach: ["replica with the field reach", "a replica with the field reach"],
    "host-gateway": ["replica with host-gateway", "a replica with host-gateway in its extra hosts"],
  },
} as const;
