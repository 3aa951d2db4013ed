/** The response schema of a node. */
import {
  array,
  boolean,
  description,
  exactOptional,
  literal,
  picklist,
  pipe,
  record,
  strictObject,
  string,
} from "valibot";
import type { Resources } from "../../model/deployment/spec.ts";
import { memberConditions, memberStatuses } from "../../model/fleet/member.ts";
import { accelerations } from "../../model/runtimes/vm.ts";
import type { NodeView } from "../../model/views.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { outagesFields } from "../../wire/schemas/outages.ts";
import { warningFields } from "../../wire/schemas/warnings.ts";

export function nodeViewOf(count: Checked<number>, resources: Checked<Resources>): Checked<NodeView> {
  const texts = array(string());
  return strictObject({
    id: string(),
    name: string(),
    status: picklist(memberStatuses),
    condition: exactOptional(
      pipe(
        picklist(memberConditions),
        description(
          "The condition that the node reports, such as that it is about to leave, or that writes to its local database are failing or have failed for a long time.",
        ),
      ),
    ),
    addresses: texts,
    relays: exactOptional(
      pipe(texts, description("The names of the relays of an outbound-only node, which has no addresses.")),
    ),
    version: string(),
    architecture: string(),
    capacity: resources,
    free: resources,
    outages: exactOptional(
      pipe(
        strictObject(outagesFields),
        description(
          "Recent outages in which the node broke promises. Each adds 1 to the score, which halves every 6 hours.",
        ),
      ),
    ),
    isUnreliable: exactOptional(
      pipe(literal(true), description("The outage score is at least 1.5, so placement prefers other nodes.")),
    ),
    zone: exactOptional(string()),
    labels: record(string(), string()),
    taints: exactOptional(
      pipe(texts, description("Taints, which keep away replicas that do not tolerate them.")),
    ),
    protocol: exactOptional(pipe(count, description("The highest protocol version that the node supports."))),
    heardMs: exactOptional(
      pipe(count, description("For a dead node, the time of its last contact with the responding node.")),
    ),
    returnedMs: exactOptional(
      pipe(count, description("When the responding agent last saw the node return after being dead.")),
    ),
    life: exactOptional(
      pipe(count, description("A boot id, which changes each time the node's agent starts.")),
    ),
    runtimes: exactOptional(
      pipe(texts, description("Runtimes that the node has and accepts. Absent while they are unknown.")),
    ),
    acceleration: exactOptional(
      pipe(
        picklist(accelerations),
        description("Whether VMs use KVM. Absent on a machine that is not prepared for VMs."),
      ),
    ),
    isRestarting: exactOptional(
      pipe(
        literal(true),
        description("The agent has stopped on request, and the fleet still waits for its return."),
      ),
    ),
    isShuttingDown: exactOptional(
      pipe(
        literal(true),
        description("The machine is shutting down or, if the node is not alive, has shut down."),
      ),
    ),
    isOff: exactOptional(
      pipe(literal(true), description("An operator has confirmed that the machine is off.")),
    ),
    keepsCopies: exactOptional(
      pipe(literal(true), description("The node keeps its second copies during its drain or shutdown.")),
    ),
    hasFirewall: exactOptional(
      pipe(literal(true), description("A firewall on the machine drops forwarded replica traffic.")),
    ),
    warnings: exactOptional(
      pipe(
        array(strictObject(warningFields)),
        description("Nearly full disks, saturated resources, a wrong clock and missing cgroup controllers."),
      ),
    ),
    self: pipe(boolean(), description("True for the responding node.")),
  });
}
