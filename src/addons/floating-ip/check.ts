/** The checks of `muster add floating-ip` that need the fleet. */
import type { MusterClient } from "../../client/muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { InstallContext } from "../addon.ts";
import { hookOf } from "./assign.ts";
import { canonicalAddress, floatingIpOf } from "./parameters.ts";

/** Throws if the fleet already uses the address, the hook does not exist, or no port may be open there. */
export async function checkInstall(context: InstallContext, client: MusterClient): Promise<void> {
  const { address } = floatingIpOf(context.values);
  const taken = (owner: string): Error =>
    new ProblemError({
      code: "conflict",
      message: `${address} is already the address of ${owner}`,
      next: "choose an address that no host uses, outside the DHCP range",
    });
  const [nodes, deployments] = await Promise.all([client.nodes({}), client.deployments(undefined)]);
  // A relayed address does not match, because it ends in a node ID.
  const isSame = (one: string): boolean =>
    canonicalAddress(one.replaceAll(/^wss?:\/\/|:\d+$/g, "")) === address;
  const member = nodes.find(({ status, addresses }) => status !== "left" && addresses.some(isSame));
  if (member !== undefined) throw taken(`the machine ${member.name}`);
  const other = deployments
    .filter(isKnown)
    .filter(({ status, spec }) => status === "active" && spec.template.floatingIp?.address === address)
    .map(deploymentName)
    .find((name) => name !== deploymentName(context.self));
  if (other !== undefined) throw taken(other);
  const hook = hookOf(context);
  if (hook !== undefined && !deployments.some((one) => deploymentName(one) === deploymentName(hook)))
    throw new ProblemError({
      code: "not-found",
      message: `the hook ${deploymentName(hook)} does not exist`,
      next: "apply the hook's deployment with replicas: 0 first, and name it as hook=NAMESPACE/NAME",
    });
  if (context.values["on"] !== undefined || (await client.status()).view === undefined) return;
  const place = deployments.filter(isKnown).find((one) => deploymentName(one) === ingressProgram)?.spec.place;
  if (place?.everywhere === undefined || (place.on ?? []).length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `${address} could go to any machine, but with partial views a port is open only on machines with a replica`,
      next: "add on=LABEL, for machines that each run a replica (place: {everywhere: true, on: [LABEL]})",
    });
}
