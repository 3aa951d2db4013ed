/**
 * The table of top-level commands. The CLI uses Commander because `parseArgs` of `node:util` supports neither
 * subcommands nor help output.
 */
import { createRoot, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";
import { exampleWords, rootHelp } from "./words/examples.ts";
import { groups } from "./words/groups.ts";
import { registerChaos } from "../lab/chaos-cli.ts";
import { registerLab } from "../lab/cli.ts";
import { registerApply } from "./deployments/apply.ts";
import { registerCohort } from "./deployments/cohort.ts";
import { registerCompose } from "./deployments/compose.ts";
import { registerDelete } from "./deployments/delete.ts";
import { registerEvents } from "./deployments/events.ts";
import { registerExplain } from "./deployments/explain.ts";
import { registerInspect } from "./deployments/inspect.ts";
import { registerManifest } from "./deployments/manifest.ts";
import { registerPlan } from "./deployments/plan.ts";
import { registerPromises } from "./deployments/promises.ts";
import { registerPs } from "./deployments/ps.ts";
import { registerRecover } from "./deployments/recover.ts";
import { registerRestart } from "./deployments/restart.ts";
import { registerRollout } from "./deployments/rollout.ts";
import { registerRun } from "./deployments/run.ts";
import { registerRuns } from "./deployments/runs.ts";
import { registerScale } from "./deployments/scale.ts";
import { registerStop } from "./deployments/stop.ts";
import { entranceCommand } from "./entrance/entrance.ts";
import { registerImage } from "./images/image.ts";
import { registerVolume } from "./images/volume.ts";
import { registerLock } from "./locks/lock.ts";
import { registerAccess } from "./machine/access.ts";
import { registerBackup } from "./machine/backup.ts";
import { registerDoctor } from "./machine/doctor.ts";
import { registerDown } from "./machine/down.ts";
import { registerInstall, registerUninstall } from "./machine/install.ts";
import { registerInvite } from "./machine/invite.ts";
import { registerNode } from "./machine/node.ts";
import { registerNodes } from "./machine/nodes.ts";
import { registerStatus } from "./machine/status.ts";
import { registerTop } from "./machine/top.ts";
import { registerUp } from "./machine/up.ts";
import { registerWhoami } from "./machine/whoami.ts";
import { registerNamespace } from "./network/namespace.ts";
import { registerNet } from "./network/net.ts";
import { registerPortForward } from "./network/port-forward.ts";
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
import { registerCompletion } from "./words/completion.ts";
import { registerStore } from "./stores/store.ts";
import { configCommands } from "./configs/config.ts";

export interface CommandEntry {
  readonly name: string;
  readonly group: (typeof groups)[keyof typeof groups];
  readonly description: string;
  readonly register: (program: Program, context: CliContext) => void;
}

/** The commands in the order of the help. Each group is printed at the position of its first command. */
export const commands: readonly CommandEntry[] = [
  {
    name: "up",
    group: groups.everyday,
    description: "start this machine's agent: found a fleet, or join one",
    register: registerUp,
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
    description: "create or change deployments from manifest files",
    register: registerApply,
  },
  {
    name: "ps",
    group: groups.everyday,
    description: "list deployments: how many replicas run, where, and what is wrong",
    register: registerPs,
  },
  {
    name: "ui",
    group: groups.everyday,
    description: "see the fleet: what needs you, what runs where, and what happened",
    register: registerUi,
  },
  {
    name: "logs",
    group: groups.everyday,
    description: "print what replicas wrote",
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
    description: "change how many replicas a deployment has",
    register: registerScale,
  },
  {
    name: "delete",
    group: groups.everyday,
    description: "end a deployment for good",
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
    description: "show what apply would change, and change nothing",
    register: registerPlan,
  },
  {
    name: "restart",
    group: groups.changing,
    description: "restart a deployment, replica by replica, or one replica in place",
    register: registerRestart,
  },
  {
    name: "runs",
    group: groups.changing,
    description: "list the runs of jobs with their results, begin one now, or end one",
    register: registerRuns,
  },
  {
    name: "rollout",
    group: groups.changing,
    description: "show how a new version comes out, hold it, or go back to an earlier one",
    register: registerRollout,
  },
  {
    name: "stop",
    group: groups.changing,
    description: "end all replicas of a deployment and keep its declaration",
    register: registerStop,
  },
  {
    name: "recover",
    group: groups.changing,
    description: "begin a deployment anew from what is left when most machines that lead it are lost",
    register: registerRecover,
  },
  {
    name: "add",
    group: groups.changing,
    description: "run a program that ships with muster, change its parameters, or list the programs",
    register: registerAdd,
  },
  {
    name: "remove",
    group: groups.changing,
    description: "end a program that was added",
    register: registerRemove,
  },
  {
    name: "lock",
    group: groups.changing,
    description: "run a command on this machine while it holds a lock of the fleet",
    register: registerLock,
  },
  {
    name: "gitops",
    group: groups.looking,
    description: "show which commit GitOps has applied or refused; pause or resume it",
    register: registerGitops,
  },
  {
    name: "inspect",
    group: groups.looking,
    description: "show one deployment in full",
    register: registerInspect,
  },
  {
    name: "events",
    group: groups.looking,
    description: "print the history of a deployment",
    register: registerEvents,
  },
  {
    name: "stats",
    group: groups.looking,
    description: "show what replicas use",
    register: registerStats,
  },
  {
    name: "top",
    group: groups.looking,
    description: "show what machines and replicas use, the busiest first",
    register: registerTop,
  },
  {
    name: "promises",
    group: groups.looking,
    description: "list what nodes have promised",
    register: registerPromises,
  },
  {
    name: "cohort",
    group: groups.looking,
    description: "show the nodes that keep a deployment",
    register: registerCohort,
  },
  {
    name: "attach",
    group: groups.replicas,
    description: "join the program of a replica",
    register: registerAttach,
  },
  {
    name: "cp",
    group: groups.replicas,
    description: "copy files into a replica, or out of it",
    register: registerCp,
  },
  {
    name: "port-forward",
    group: groups.replicas,
    description: "make ports of this machine lead to a replica, while the command runs",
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
    description: "write files as manifests that declare the same, such as a Compose file",
    register: registerManifest,
  },
  {
    name: "compose",
    group: groups.files,
    description: "check what is understood of Compose files",
    register: registerCompose,
  },
  ...configCommands,
  {
    name: "image",
    group: groups.files,
    description: "pull, list, remove and move the images of this node",
    register: registerImage,
  },
  {
    name: "volume",
    group: groups.files,
    description: "list what deployments keep on nodes, remove it, or give up what a lost machine has",
    register: registerVolume,
  },
  {
    name: "store",
    group: groups.files,
    description: "read and write small versioned values, and list, delete or recover their stores",
    register: registerStore,
  },
  entranceCommand,
  {
    name: "net",
    group: groups.network,
    description: "show how machines reach each other's replicas, and which do not",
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
    description: "show what a replica hears that asks for a name, and from where",
    register: registerResolve,
  },
  {
    name: "status",
    group: groups.machines,
    description: "show the agent that answers",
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
    description: "make a token with which machines join",
    register: registerInvite,
  },
  {
    name: "access",
    group: groups.machines,
    description: "give people a role, list them, or take their access back",
    register: registerAccess,
  },
  {
    name: "node",
    group: groups.machines,
    description: "take a machine out of work, and back into it",
    register: registerNode,
  },
  {
    name: "down",
    group: groups.machines,
    description: "leave the fleet, stop what runs here, end the agent",
    register: registerDown,
  },
  {
    name: "backup",
    group: groups.machines,
    description: "write what rebuilds the fleet, keys included, into one file",
    register: registerBackup,
  },
  {
    name: "doctor",
    group: groups.machines,
    description: "check whether this machine can run an agent, and say what to install or do",
    register: registerDoctor,
  },
  {
    name: "install",
    group: groups.machines,
    description: "make the agent a service of systemd",
    register: registerInstall,
  },
  {
    name: "uninstall",
    group: groups.machines,
    description: "take the service away again",
    register: registerUninstall,
  },
  {
    name: "context",
    group: groups.others,
    description: "name the machines by which this computer reaches a fleet, and choose among fleets",
    register: registerContext,
  },
  {
    name: "lab",
    group: groups.others,
    description: "run a fleet of several machines on this one",
    register: registerLab,
  },
  {
    name: "chaos",
    group: groups.others,
    description: "break a deployment of the lab and measure until it is whole",
    register: registerChaos,
  },
  {
    name: "completion",
    group: groups.others,
    description: "print the completion script of a shell",
    register: registerCompletion,
  },
];

/** Builds the command tree. Commander writes its help and error text to `output`. */
export function createProgram(
  context: CliContext,
  output: { readonly out: (text: string) => void; readonly error: (text: string) => void },
): Program {
  const program = createRoot(context.env);
  program.exitOverride().configureOutput({ writeOut: output.out, writeErr: output.error });
  for (const { name, group, description, register } of commands) {
    register(program, context);
    program.commands
      .at(-1)
      ?.description(description)
      .helpGroup(group)
      .addHelpText("after", () => exampleWords(name));
  }
  return program
    .commandsGroup(groups.others)
    .helpCommand("help [command]", "show the options and examples of a command")
    .addHelpText("after", rootHelp);
}
