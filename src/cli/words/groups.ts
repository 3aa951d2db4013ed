/**
 * The headings of `muster --help`. Each begins with `Commands:`, as the one list of a sub-command does:
 * scripts that read the help find the commands by that word.
 */
export const groups = {
  everyday: "Commands: every day",
  changing: "Commands: changing deployments",
  looking: "Commands: looking into deployments",
  replicas: "Commands: inside replicas",
  files: "Commands: manifests, images and volumes",
  network: "Commands: network",
  machines: "Commands: machines and the fleet",
  others: "Commands: contexts, the lab, the shell and help",
} as const;
