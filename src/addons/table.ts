/** The add-ons that are built into the executable, in the order in which `muster add` lists them. */
import { backup } from "./backup/backup.ts";
import { podApi } from "./kubernetes/pods/pod-api.ts";
import { ingress } from "./ingress/ingress.ts";
import { floatingIp } from "./floating-ip/floating-ip.ts";
import { gitops } from "./gitops/gitops.ts";
import { kubernetes } from "./kubernetes/kubernetes.ts";
import { machines } from "./machines/machines.ts";
import { nats } from "./nats/nats.ts";
import { notify } from "./notify/notify.ts";
import type { Addon } from "./addon.ts";
import { tasks } from "./tasks/tasks.ts";
import { ui } from "./ui/ui.ts";

export const addonTable: readonly Addon[] = [
  ingress,
  gitops,
  tasks,
  notify,
  nats,
  ui,
  kubernetes,
  podApi,
  floatingIp,
  machines,
  backup,
];
