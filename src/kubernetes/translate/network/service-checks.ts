/** Reports the fields of a Service that Muster cannot honour. */
import type { DaemonSetSpec } from "kubernetes-types/apps/v1";
import type { Service } from "kubernetes-types/core/v1";
import { documentAliasPattern } from "../../../model/storage/document.ts";
import { memoized } from "../../memoized.ts";
import { formatKey } from "../../object.ts";
import { hasSeveralPods } from "../autoscalers.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import { perPodLabels, refuseWith, type Workload } from "../workload.ts";
import { statedPublic } from "../node-ports.ts";

export function clusterIpOf(service: Field<Service>): Field<string> {
  const spec = service.get("spec");
  return spec.get("clusterIP").or(spec.get("clusterIPs").map(([first]) => first));
}

function isSurgingDaemonSet({ kind, spec }: Workload): boolean {
  const { type, rollingUpdate } = spec.as<DaemonSetSpec>().value?.updateStrategy ?? {};
  return (
    kind === "DaemonSet" && type !== "OnDelete" && Number.parseInt(String(rollingUpdate?.maxSurge), 10) > 0
  );
}

export function checkService(
  service: Field<Service>,
  selected: readonly Workload[],
  index: ObjectIndex,
): void {
  const spec = service.get("spec");
  const [type, target] = [spec.get("type"), spec.get("externalName")];
  if (type.value === "ExternalName") {
    if (!documentAliasPattern.test(`name=${target.value?.replace(/\.$/, "") ?? ""}`))
      target.error("must be a DNS name in lower case, such as db.example.org");
    return;
  }

  const selector = spec.get("selector");
  const perPod = selector.entries().find(([key]) => perPodLabels.includes(key));
  if (perPod !== undefined)
    perPod[1].error("a Service cannot select a single pod: use the name POD.SERVICE of a headless Service");
  else if (selector.entries().length === 0)
    selector.note(
      "the Service has no selector, so it has no endpoints; use ExternalName for another address",
    );
  else if (selected.length === 0) selector.note("matches no workload yet; connections fail until one does");

  const address = clusterIpOf(service);
  if (address.value === "None") return;
  if (address.value) checkAddress(address, index);
  if (spec.get("sessionAffinity").value === "ClientIP" && hasSeveralPods(selected, index))
    spec
      .get("sessionAffinity")
      .harmful(
        "is not supported with several pods, because each connection may reach another one: use an Ingress with affinity: cookie",
      );
  const policy = spec.get("internalTrafficPolicy");
  for (const workload of policy.value === "Local" ? selected.filter(isSurgingDaemonSet) : [])
    refuseWith(
      workload,
      policy,
      `the maxSurge of ${formatKey(workload)} is not supported, so an update would interrupt ${formatKey(service.object)} on each node: use maxUnavailable to accept that, or remove internalTrafficPolicy`,
    );

  const stated = statedPublic(service).value;
  if (type.value === "NodePort" && stated === undefined)
    type.note(
      'a new node port admits only private clients; the annotation muster/public: "true" admits everyone',
    );
  if (type.value !== "LoadBalancer") return;
  const ranges = spec.get("loadBalancerSourceRanges");
  const isOpen = "cannot be enforced, because a port admits either all clients or all private clients";
  if (ranges.value?.length && !ranges.value.includes("0.0.0.0/0"))
    ranges.error(`${isOpen}: remove the field, and use a firewall or an Ingress`);
  for (const [key, annotation] of service.get("metadata").get("annotations").entries())
    if (
      /load-?balancer.*(internal|intranet|=private|disable-public|source-ranges)/i.test(
        `${key}=${annotation.value?.slice(0, 16)}`,
      ) &&
      annotation.value !== "false" &&
      (stated !== "false" || key.endsWith("source-ranges")) &&
      !(key.endsWith("source-ranges") && annotation.value === "0.0.0.0/0")
    )
      annotation.harmful(
        key.endsWith("source-ranges")
          ? `${isOpen}: remove the annotation, and use a firewall or an Ingress`
          : 'is ignored, so the ports would be public: add the annotation muster/public: "false"',
      );
}

/** Exported objects have an address that nothing uses, so only a use of the address is refused. */
function checkAddress(address: Field<string>, index: ObjectIndex): void {
  const reason = "each node has its own address for a Service, so connect by name";
  const user = index.roots.find(
    ({ object, value }) => object.kind !== "Service" && addressesIn(value as object).has(address.value ?? ""),
  );
  if (user === undefined) address.note(`is ignored: ${reason}`);
  else address.harmful(`${formatKey(user.object)} uses this address, but ${reason}`);
}

const addressesIn = memoized(
  (object: object) => new Set(JSON.stringify(object).match(/\b\d{1,3}(\.\d{1,3}){3}\b/g)),
);
