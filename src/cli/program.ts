/**
 * The table of top-level commands. The CLI uses Commander because `parseArgs` of `node:util` supports neither
 * subcommands nor help output.
 */
import { isLinux, linuxCommands, type LinuxCommandEntry } from "./linux-commands.ts";
import { createRoot, type Program, type CommandEntry } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";
import { formatExamples, rootHelp } from "./usage/examples.ts";
import { groups } from "./usage/groups.ts";
import { registerApply } from "./deployments/apply/apply.ts";
import { registerCohort } from "./deployments/status/cohort.ts";
import { registerCompose } from "./deployments/apply/compose.ts";
import { registerDelete } from "./deployments/delete.ts";
import { registerEvents } from "./deployments/status/events.ts";
import { registerExplain } from "./deployments/apply/explain.ts";
import { registerInspect } from "./deployments/status/inspect.ts";
import { registerManifest } from "./deployments/apply/manifest.ts";
import { registerPlan } from "./deployments/apply/plan.ts";
import { registerPromises } from "./deployments/status/promises.ts";
import { registerPs } from "./deployments/status/ps.ts";
import { registerRecover } from "./deployments/recover.ts";
import { registerRestart } from "./deployments/restart.ts";
import { registerRollout } from "./deployments/rollout.ts";
import { registerRun } from "./deployments/run/run.ts";
import { registerRuns } from "./deployments/runs.ts";
import { registerScale } from "./deployments/scale.ts";
import { registerStop } from "./deployments/stop.ts";
import { ingressCommand } from "./ingress/ingress.ts";
import { registerImage } from "./images/image.ts";
import { registerVolume } from "./volumes/volume.ts";
import { registerAccess } from "./machine/access.ts";
import { registerBackup } from "./machine/backup/backup.ts";
import { registerInvite } from "./machine/invite.ts";
import { registerNode } from "./machine/nodes/node.ts";
import { registerNodes } from "./machine/nodes/nodes.ts";
import { registerStatus } from "./machine/status.ts";
import { registerTop } from "./machine/nodes/top.ts";
import { registerWhoami } from "./machine/whoami.ts";
import { registerNamespace } from "./network/namespace.ts";
import { registerNet } from "./network/net.ts";
import { registerPortForward } from "./network/port-forward.ts";
import { kubectlCommand } from "./kubernetes/kubectl.ts";
import { registerResolve } from "./network/resolve.ts";
import { registerAdd } from "./addons/add.ts";
import { registerGitops } from "./addons/gitops.ts";
import { registerRemove } from "./addons/remove.ts";
import { registerContext } from "./remote/context.ts";
import { registerAttach } from "./replicas/attach.ts";
import { registerCp } from "./replicas/cp.ts";
import { registerExec } from "./replicas/exec.ts";
import { registerLogs } from "./replicas/logs.ts";
import { registerStats } from "./replicas/stats.ts";
import { registerUi } from "./ui.ts";
import { registerCompletion } from "./usage/completion.ts";
import { registerManual } from "./usage/manual.ts";
import { storeCommand } from "./stores/store.ts";
import { configCommands } from "./configs/config.ts";
import { documentCommand } from "./stores/document.ts";
import { registerAudit } from "./machine/audit.ts";

/** The commands in the order of the help. Each group is printed at the position of its first command. */
export const commands: readonly (CommandEntry | LinuxCommandEntry)[] = [
  {
    name: "up",
    group: groups.everyday,
    description: "start the agent on this machine, and create or join a fleet",
  },
  {
    name: "run",
    group: groups.everyday,
    description: "run an image as a new deployment",
    register: registerRun,
  },
  {
    name: "apply",
    group: groups.everyday,
    description: "create or update deployments from Muster, Compose or Kubernetes files",
    register: registerApply,
  },
  {
    name: "ps",
    group: groups.everyday,
    description: "list deployments with their replicas, nodes and status",
    register: registerPs,
  },
  {
    name: "ui",
    group: groups.everyday,
    description: "open the dashboard: problems, deployments, machines and events",
    register: registerUi,
  },
  {
    name: "logs",
    group: groups.everyday,
    description: "print the logs of replicas",
    register: registerLogs,
  },
  {
    name: "exec",
    group: groups.everyday,
    description: "run a command inside a replica",
    register: registerExec,
  },
  {
    name: "scale",
    group: groups.everyday,
    description: "set the number of replicas of a deployment",
    register: registerScale,
  },
  {
    name: "delete",
    group: groups.everyday,
    description: "delete a deployment permanently",
    register: registerDelete,
  },
  {
    name: "nodes",
    group: groups.everyday,
    description: "list the machines of the fleet",
    register: registerNodes,
  },
  {
    name: "plan",
    group: groups.changing,
    description: "preview the changes that apply would make",
    register: registerPlan,
  },
  {
    name: "restart",
    group: groups.changing,
    description: "restart a deployment with a rolling update, or one replica in place",
    register: registerRestart,
  },
  {
    name: "runs",
    group: groups.changing,
    description: "list the runs of jobs, or start or stop a run",
    register: registerRuns,
  },
  {
    name: "rollout",
    group: groups.changing,
    description: "show, pause, resume or roll back the update of a deployment",
    register: registerRollout,
  },
  {
    name: "stop",
    group: groups.changing,
    description: "stop all replicas of a deployment, but keep its spec",
    register: registerStop,
  },
  {
    name: "recover",
    group: groups.changing,
    description: "recover a deployment without quorum, or confirm that the lost machines are off",
    register: registerRecover,
  },
  {
    name: "add",
    group: groups.changing,
    description: "install an add-on, change its parameters, or list the add-ons",
    register: registerAdd,
  },
  {
    name: "remove",
    group: groups.changing,
    description: "remove an add-on",
    register: registerRemove,
  },
  {
    name: "lock",
    group: groups.changing,
    description: "run a local command while holding a fleet-wide lock",
  },
  {
    name: "gitops",
    group: groups.looking,
    description: "show which commit GitOps has applied or rejected, or pause or resume GitOps",
    register: registerGitops,
  },
  {
    name: "inspect",
    group: groups.looking,
    description: "show the details of a deployment",
    register: registerInspect,
  },
  {
    name: "events",
    group: groups.looking,
    description: "print the event history of deployments and machines",
    register: registerEvents,
  },
  {
    name: "audit",
    group: groups.looking,
    description: "show who changed what, and who accessed a container",
    register: registerAudit,
  },
  {
    name: "stats",
    group: groups.looking,
    description: "show the resource usage of replicas",
    register: registerStats,
  },
  {
    name: "top",
    group: groups.looking,
    description: "show the resource usage of machines and replicas, busiest first",
    register: registerTop,
  },
  {
    name: "promises",
    group: groups.looking,
    description: "list promises: the replicas that each node has agreed to run",
    register: registerPromises,
  },
  {
    name: "cohort",
    group: groups.looking,
    description: "show a deployment's cohort: the nodes that replicate its state",
    register: registerCohort,
  },
  {
    name: "attach",
    group: groups.replicas,
    description: "attach to the input and output of a replica's main process",
    register: registerAttach,
  },
  {
    name: "cp",
    group: groups.replicas,
    description: "copy files to or from a replica",
    register: registerCp,
  },
  {
    name: "port-forward",
    group: groups.replicas,
    description: "forward local ports to a replica",
    register: registerPortForward,
  },
  {
    name: "explain",
    group: groups.files,
    description: "describe the fields of a manifest",
    register: registerExplain,
  },
  {
    name: "manifest",
    group: groups.files,
    description: "convert Compose or Kubernetes files to manifests",
    register: registerManifest,
  },
  {
    name: "compose",
    group: groups.files,
    description: "validate Compose files and show how Muster interprets them",
    register: registerCompose,
  },
  ...configCommands,
  {
    name: "image",
    group: groups.files,
    description: "pull, push, list, load, save and remove images",
    register: registerImage,
  },
  {
    name: "volume",
    group: groups.files,
    description: "list, snapshot, restore, clone, move, verify and remove volumes, or abandon lost data",
    register: registerVolume,
  },
  storeCommand,
  documentCommand,
  ingressCommand,
  {
    name: "net",
    group: groups.network,
    description: "show the network connectivity between machines and replicas",
    register: registerNet,
  },
  {
    name: "namespace",
    group: groups.network,
    description: "list namespaces, close or open them, and set their quotas",
    register: registerNamespace,
  },
  {
    name: "resolve",
    group: groups.network,
    description: "resolve a DNS name as a replica would, and show the source of the answer",
    register: registerResolve,
  },
  {
    name: "status",
    group: groups.machines,
    description: "show the status of the connected agent",
    register: registerStatus,
  },
  {
    name: "whoami",
    group: groups.machines,
    description: "show your role and namespaces",
    register: registerWhoami,
  },
  {
    name: "invite",
    group: groups.machines,
    description: "create a token that lets machines join the fleet",
    register: registerInvite,
  },
  {
    name: "access",
    group: groups.machines,
    description: "grant, list and revoke the roles of users",
    register: registerAccess,
  },
  {
    name: "node",
    group: groups.machines,
    description: "add, upgrade, cordon, drain, label, taint or forget a machine",
    register: registerNode,
  },
  {
    name: "down",
    group: groups.machines,
    description: "leave the fleet, and stop this machine's replicas and agent",
  },
  {
    name: "backup",
    group: groups.machines,
    description: "back up the fleet's state, including its keys, to one file",
    register: registerBackup,
  },
  {
    name: "doctor",
    group: groups.machines,
    description: "check whether this machine can run an agent, and suggest fixes",
  },
  {
    name: "install",
    group: groups.machines,
    description: "install the agent as a systemd service",
  },
  {
    name: "uninstall",
    group: groups.machines,
    description: "remove the systemd service",
  },
  {
    name: "context",
    group: groups.others,
    description: "manage connections to remote fleets, and switch between them",
    register: registerContext,
  },
  kubectlCommand,
  { name: "vm", group: groups.others, description: "prepare this machine to run microVMs" },
  {
    name: "lab",
    group: groups.others,
    description: "run a test fleet of several simulated machines on this machine",
  },
  {
    name: "chaos",
    group: groups.others,
    description: "inject failures into a lab deployment and measure the recovery time",
  },
  {
    name: "completion",
    group: groups.others,
    description: "print the completion script for a shell",
    register: registerCompletion,
  },
  {
    name: "manual",
    group: groups.others,
    description: "print a page of the manual, or its contents",
    register: registerManual,
  },
];

/**
 * Builds the command tree. Commander writes its help and error text to `output`. Without Linux, a command that needs
 * Linux is loaded only if `argv` names it, and otherwise has only its line in the help.
 */
export async function createProgram(
  context: CliContext,
  output: { readonly out: (text: string) => void; readonly error: (text: string) => void },
  argv: readonly string[] = [],
): Promise<Program> {
  const program = createRoot(context.env);
  program.exitOverride().configureOutput({ writeOut: output.out, writeErr: output.error });
  for (const entry of commands) {
    const { name, group, description } = entry;
    if ("register" in entry) entry.register(program, context);
    else if (isLinux(context) || argv.includes(name)) (await linuxCommands[entry.name]())(program, context);
    else program.command(name);
    program.commands
      .at(-1)
      ?.description(description)
      .helpGroup(group)
      .addHelpText("after", ({ command }) => formatExamples(name, command.args[0]));
  }
  return program
    .commandsGroup(groups.others)
    .helpCommand("help [command]", "show the options and examples of a command")
    .addHelpText("after", rootHelp);
}
