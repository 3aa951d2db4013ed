/**
 * The network checks of `muster doctor`: local problems that prevent this machine's replicas from reaching
 * those on other machines. Does no I/O.
 */
import { formatConnectivityProblems } from "../format/connectivity.ts";
import { causeOf, failed, install, ok, warning, type Finding } from "./finding.ts";
import type { MachineFacts } from "./machine-facts.ts";
import { distributionIds, modulesAdvice } from "./packages.ts";

const localOnlyConsequence = "replicas can reach only other replicas on this machine";

export function moduleAdvice({ osRelease, kernelRelease }: MachineFacts, modules: readonly string[]): string {
  return modulesAdvice(distributionIds(osRelease), kernelRelease, modules);
}

export function packetFilter(facts: MachineFacts): Finding {
  const version = facts.programs.get("nft");
  if (version === undefined)
    return failed("nftables", "the program nft is not installed", install(facts, "nft"));
  if (facts.packetFilter === undefined)
    return warning("nftables", `${version}; not tested`, "run doctor as root");
  if (facts.packetFilter.exitCode === 0) return ok("nftables", version);
  const lacking = facts.filterModulesLacking;
  if (lacking.length > 0)
    return failed(
      "nftables",
      `the kernel's packet filter lacks ${lacking.join(", ")}`,
      moduleAdvice(facts, lacking),
    );
  const cause = causeOf(facts.packetFilter);
  // The kernel's errors begin with "Could not process rule". Any other error with a text position comes from
  // nft's own parser, which means that nft is too old.
  if (
    /stdin:\d+:\d+\S* Error:/.test(facts.packetFilter.stderr) &&
    !cause.startsWith("Could not process rule")
  )
    return failed(
      "nftables",
      `nft does not understand rules for published ports: ${cause}`,
      `nftables 0.9.8 or newer is needed: ${install(facts, "nft")}`,
    );
  return failed(
    "nftables",
    `the kernel refuses rules for published ports: ${cause}`,
    "run modprobe -a nf_tables nft_nat nft_masq nft_fib_inet, or use a kernel with these modules",
  );
}

/**
 * Checks the VXLAN tunnel between machines. A problem is only a warning, because the agent still runs and
 * connects the replicas on its own machine.
 */
export function tunnel(facts: MachineFacts): Finding {
  const {
    vxlan,
    userId,
    tunnel: { port, uses, conflictingInterfaces },
  } = facts;
  if (vxlan === undefined)
    return userId === 0
      ? warning("tunnel", "not tested: unshare or ip is not installed", install(facts, "unshare", "ip"))
      : warning("tunnel", "not tested", "run doctor as root");
  if (vxlan.exitCode !== 0)
    return warning(
      "tunnel",
      `the kernel has no VXLAN (${causeOf(vxlan)}): ${localOnlyConsequence}`,
      moduleAdvice(facts, ["vxlan"]),
    );
  const programs = uses.flatMap(({ holders }) => holders.map(({ name, pid }) => `${name} (pid ${pid})`));
  const holders = [...programs, ...conflictingInterfaces.map((name) => `the interface ${name}`)];
  if (holders.length > 0)
    return warning(
      "tunnel",
      `UDP port ${port} is taken by ${holders.join(", ")}: ${localOnlyConsequence}`,
      "move that program or interface to another port, because all machines of a fleet must use this one. The agent binds it within seconds once it is free",
    );
  return ok("tunnel", `VXLAN, in the kernel, on UDP port ${port}`);
}

/** Checks whether a default-deny firewall blocks incoming packets from other machines. */
export function inboundFirewall({ closedPorts, hasUfw, userId }: MachineFacts): Finding {
  if (userId !== 0) return warning("arrivals", "not tested", "run doctor as root");
  if (closedPorts.length === 0) return ok("arrivals", "no firewall found that blocks other machines");
  const names = closedPorts.map(({ protocol, port, use }) => `${port}/${protocol} (${use})`);
  const chains = [...new Set(closedPorts.flatMap((closed) => closed.chains))];
  const commands = closedPorts.flatMap(({ protocol, port, chains: stopping }) =>
    stopping.map((chain) => allowPortCommand(chain, protocol, port, hasUfw)),
  );
  return warning(
    "arrivals",
    `${chains.join(", ")} blocks incoming packets for ${names.join(", ")}`,
    [...new Set(commands)].join("; "),
  );
}

function allowPortCommand(chain: string, protocol: string, port: number, hasUfw: boolean): string {
  const [family, table] = chain.split(" ");
  if (table === "firewalld")
    return `firewall-cmd --permanent --add-port=${port}/${protocol}; firewall-cmd --reload`;
  if (!/^ip6? filter INPUT$/.test(chain)) return `nft insert rule ${chain} ${protocol} dport ${port} accept`;
  if (hasUfw) return `ufw allow ${port}/${protocol}`;
  return `${family === "ip6" ? "ip6tables" : "iptables"} -I INPUT -p ${protocol} --dport ${port} -j ACCEPT`;
}

/** Reports the local agent's view of its connections to other machines. */
export function connectivity({ network }: MachineFacts): Finding {
  if (network === undefined)
    return ok("machines", "not tested: no agent is running to report its connections");
  const found = [...formatConnectivityProblems([network]), ...network.problems];
  if (found.length === 0) return ok("machines", "replicas on this machine can reach those on all others");
  return warning(
    "machines",
    found.join("; "),
    "muster net shows all machines, and muster net trace FROM TO shows where packets are dropped",
  );
}
