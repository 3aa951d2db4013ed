/** Container fields for the image, command, environment and user. */
import { imageAsWritten } from "../../../model/images/own-image.ts";
import { ok } from "../../../model/outcome.ts";
import { pullPolicies, type ContainerTemplate } from "../../../model/deployment/spec.ts";
import { parseGroup, parsePath, parseUser } from "../../values/container.ts";
import { parseImage } from "../../values/fields.ts";
import { choice, listOf, parsedText } from "../../schemas/text-schemas.ts";
import type { Table } from "../field.ts";
import { defaulted, optional, required, textSet, argumentsForm, optionalTrueForm } from "../forms.ts";
import { variablesForm, configName } from "../../schemas/variable-schema.ts";

export const programFields = {
  image: {
    form: { ...required(parsedText("an image reference", parseImage)), write: imageAsWritten },
    type: "image reference",
    meaning:
      "Container image, as `[host[:port]/]path[:tag][@digest]`. The reference is not normalized, so a different spelling counts as a change. The special value `muster` runs the node's own Muster executable without a registry. Use `none` with `runtime: process`.",
    example: "registry.example.com/team/web:1.2",
    // `muster run` takes the image as a positional argument.
    flags: [],
    compose: undefined,
  },
  pull: {
    form: defaulted(choice(pullPolicies), "missing"),
    type: "missing, always or never",
    meaning:
      "When to resolve the tag at the registry: `missing` if the node does not have the image, `always` on every apply and restart, or `never`. All replicas of a version run the same image.",
    example: "always",
    flags: [
      {
        usage: "--pull <policy>",
        help: "when to pull the image from the registry",
        choices: pullPolicies,
        default: "missing",
      },
    ],
    compose: undefined,
    otherNames: ["imagePullPolicy", "pull_policy"],
  },
  entrypoint: {
    form: argumentsForm,
    type: "list of strings",
    meaning: "Overrides the image's entrypoint. The image's command is then ignored.",
    example: "[/bin/web]",
    absent: "from the image",
    flags: [
      {
        usage: "--entrypoint <program>",
        help: "replaces the image's entrypoint; '' for none",
        translate: (program) => ok(program === "" ? [] : [program]),
      },
    ],
    compose: undefined,
  },
  command: {
    form: argumentsForm,
    type: "list of strings",
    meaning: "Arguments passed to the entrypoint. Overrides the image's command.",
    example: '[--port, "80"]',
    absent: "from the image",
    // `muster run` takes the command as positional arguments.
    flags: [],
    compose: undefined,
    otherNames: ["args"],
  },
  env: {
    form: variablesForm,
    type: "map, or list of NAME=value",
    meaning:
      "Environment variables to add to those of the image. An empty value sets an empty string. `{from: NAME}` takes the value from `configs`, or from a config or secret in the same namespace.",
    example: "{GREETING: hello}",
    // `muster run` defines `-e` and `--env-file` itself, because they read local variables and files.
    flags: [],
    compose: undefined,
    otherNames: ["environment"],
  },
  envFrom: {
    form: optional(configName),
    type: "name",
    meaning:
      "The entry of `configSets` that provides further variables. Each start of the container reads the current values. `env` overrides them.",
    example: "settings",
    flags: [],
    compose: undefined,
  },
  expand: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "Replaces `$(NAME)` in literal variables, `entrypoint`, `command` and exec probes. NAME is one of the container's `from` or `envFrom` variables, or MUSTER_REPLICA, MUSTER_HOSTNAME, MUSTER_ADDRESS, MUSTER_INSTANCE, MUSTER_NODE or MUSTER_NODE_ADDRESS. `$$` gives `$`, and an unknown reference is left unchanged.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  workingDirectory: {
    name: "workingDir",
    form: optional(parsedText("an absolute path", parsePath)),
    type: "absolute path",
    meaning: "Working directory of the container's process.",
    example: "/srv",
    absent: "from the image",
    flags: [{ usage: "-w, --workdir <path>", help: "working directory in the container", check: parsePath }],
    compose: { key: "working_dir", as: "text" },
    otherNames: ["workdir"],
  },
  user: {
    form: optional(parsedText("a user", parseUser)),
    type: "USER[:GROUP]",
    meaning: "User and optional group to run as, given as names from the image or as numeric IDs.",
    example: "1000:1000",
    absent: "from the image",
    flags: [
      { usage: "-u, --user <user>", help: "USER[:GROUP] to run as, by name or numeric ID", check: parseUser },
    ],
    compose: { key: "user", as: "text" },
    otherNames: ["runAsUser"],
  },
  group: {
    form: optional(parsedText("a group", parseGroup)),
    type: "group",
    meaning:
      "Primary group, as a name from the image or a numeric ID. Unlike with `user: USER:GROUP`, the user keeps its other groups from the image.",
    example: "1000",
    absent: "the user's",
    flags: [],
    compose: undefined,
  },
  nonRoot: {
    form: optionalTrueForm,
    type: "true or false",
    meaning: "Refuses to create the container if its user, which may come from the image, is root.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  groups: {
    form: textSet(listOf("a list such as [video]", parsedText("a group", parseGroup))),
    type: "list of groups",
    meaning:
      "Additional groups for the user (Kubernetes: supplementalGroups), given as names from the image or as numeric IDs. The user keeps its groups from the image.",
    example: "[video, 44]",
    flags: [
      {
        usage: "--group-add <group>",
        help: "additional group for the container's user",
        repeats: "items",
        check: parseGroup,
      },
    ],
    compose: { key: "group_add", as: "texts" },
    otherNames: ["supplementalGroups"],
  },
} satisfies Partial<Table<ContainerTemplate>>;
