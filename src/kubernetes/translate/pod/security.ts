/** Translates the security contexts of a pod and its container. The container's fields take precedence. */
import type { Capabilities, Container } from "kubernetes-types/core/v1";
import { capabilityNames, parseCapability } from "../../../model/container/capability.ts";
import type { Draft, DraftMap } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import type { Workload } from "../workload.ts";

export function securityOf(container: Field<Container>, { pod, annotations }: Workload): DraftMap {
  const [own, shared] = [container.get("securityContext"), pod.get("securityContext")];
  const user = own.get("runAsUser").or(shared.get("runAsUser"));
  const group = own.get("runAsGroup").or(shared.get("runAsGroup"));
  const nonRoot = own.get("runAsNonRoot").or(shared.get("runAsNonRoot"));
  if (nonRoot.value === true && user.value === 0)
    user.error("is root, which runAsNonRoot forbids: change one of the two");
  const policy = shared.as<{ supplementalGroupsPolicy?: string }>().get("supplementalGroupsPolicy");
  if (policy.value === "Strict" && !(user.isSet && group.isSet))
    policy.harmful("needs runAsUser and runAsGroup: set both, or use Merge");
  // `USER:GROUP` drops the user's groups from the image.
  const hasNoImageGroups = policy.value === "Strict" || pod.get("runtimeClassName").value === "process";
  const primary = hasNoImageGroups && user.isSet ? undefined : group;
  const seccomp = own.get("seccompProfile").get("type").or(shared.get("seccompProfile").get("type"));
  const appArmor = `container.apparmor.security.beta.kubernetes.io/${container.value?.name}`;
  if (annotations.get(appArmor)?.startsWith("localhost/"))
    container.get("name").harmful(`cannot have its own AppArmor profile: remove the annotation ${appArmor}`);
  const privileged = own.get("privileged");
  return {
    user: user.map((id) => (group.isSet && !primary ? `${id}:${group.value}` : id)),
    group: primary,
    nonRoot: user.isSet ? undefined : nonRoot,
    groups: [
      shared.get("fsGroup"),
      ...shared.get("supplementalGroups").items(),
      user.isSet || primary ? undefined : group,
    ],
    privileged,
    // A privileged container has all capabilities in Kubernetes too, whatever it drops.
    capabilities: privileged.value === true ? undefined : capabilitiesOf(own.get("capabilities")),
    readOnlyRoot: own.get("readOnlyRootFilesystem"),
    allowNewPrivileges: own.get("allowPrivilegeEscalation").value ?? true,
    allSystemCalls: choose(seccomp, { RuntimeDefault: false, Localhost: false, Unconfined: true }),
    userNamespace: pod.get("hostUsers").map((usesHost) => !usesHost),
  };
}

/** In Kubernetes, dropping a capability overrides adding it. Muster adds last, so the overlap is removed. */
function capabilitiesOf(capabilities: Field<Capabilities>): Draft {
  const namesOf = (key: "add" | "drop"): Field<string>[] =>
    capabilities
      .get(key)
      .items()
      .map((item) => item.map((name) => parseCapability(name) ?? name));
  const drop = namesOf("drop");
  const dropped = new Set(drop.map(({ value }) => value));
  const spellsOutAll = dropped.size > 0 && !dropped.has("ALL");
  const add = namesOf("add")
    .flatMap((item) =>
      item.value === "ALL" && spellsOutAll ? capabilityNames.map((name) => item.with<string>(name)) : item,
    )
    .filter(({ value }) => !dropped.has(value));
  return capabilities.with({ add, drop });
}
