/**
 * The headings of `muster --help`. Each begins with `Commands:`, like the heading in a subcommand's help,
 * because scripts that parse the help look for that word.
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
