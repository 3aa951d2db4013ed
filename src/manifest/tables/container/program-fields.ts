/** Container fields for the image, command, environment and user. */
import { imageAsWritten } from "../../../model/images/own-image.ts";
import { ok } from "../../../model/outcome.ts";
import { pullPolicies, type ContainerTemplate } from "../../../model/spec.ts";
import { parseGroup, parsePath, parseUser } from "../../container-values.ts";
import { parseImage } from "../../fields.ts";
import { choice, listOf, parsedText } from "../../schemas/text-schemas.ts";
import type { Table } from "../field.ts";
import { defaulted, optional, required, textSet, words } from "../forms.ts";
import { variablesForm } from "../../schemas/variable-schema.ts";

export const programFields = {
  image: {
    form: { ...required(parsedText("an image reference", parseImage)), write: imageAsWritten },
    type: "image reference",
    meaning:
      "`[host[:port]/]path[:tag][@digest]`. Kept as written: another spelling is another spec. `muster` is the machine's own executable, from no registry. `none` with the runtime `process`.",
    example: "registry.example.com/team/web:1.2",
    // `muster run` takes the image as a positional argument.
    flags: [],
    compose: undefined,
  },
  pull: {
    form: defaulted(choice(pullPolicies), "missing"),
    type: "missing, always or never",
    meaning:
      "When the registry resolves the tag: when the node has no such image, at each apply and restart, or never. All replicas of a version run one image.",
    example: "always",
    flags: [
      {
        usage: "--pull <policy>",
        help: "when the registry is asked for the image",
        choices: pullPolicies,
        default: "missing",
      },
    ],
    compose: undefined,
    otherNames: ["imagePullPolicy", "pull_policy"],
  },
  entrypoint: {
    form: words,
    type: "list of texts",
    meaning: "Replaces the image's entrypoint, and drops the image's command.",
    example: "[/bin/web]",
    absent: "the image's",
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
    form: words,
    type: "list of texts",
    meaning: "Replaces the image's command: the arguments of the entrypoint.",
    example: '[--port, "80"]',
    absent: "the image's",
    // `muster run` takes the command as positional arguments.
    flags: [],
    compose: undefined,
    otherNames: ["args"],
  },
  env: {
    form: variablesForm,
    type: "map, or list of NAME=value",
    meaning:
      "Variables added to the image's environment. An empty value is the empty text. `{from: NAME}` is a config or secret of the namespace.",
    example: "{GREETING: hello}",
    // `muster run` defines `-e` and `--env-file` itself, because they read local variables and files.
    flags: [],
    compose: undefined,
    otherNames: ["environment"],
  },
  workingDirectory: {
    name: "workingDir",
    form: optional(parsedText("an absolute path", parsePath)),
    type: "absolute path",
    meaning: "The program's working directory.",
    example: "/srv",
    absent: "the image's",
    flags: [{ usage: "-w, --workdir <path>", help: "where the program starts", check: parsePath }],
    compose: { key: "working_dir", as: "text" },
    otherNames: ["workdir"],
  },
  user: {
    form: optional(parsedText("a user", parseUser)),
    type: "USER[:GROUP]",
    meaning: "Names from the image, or numeric ids.",
    example: "1000:1000",
    absent: "the image's",
    flags: [
      { usage: "-u, --user <user>", help: "USER[:GROUP], names of the image or numbers", check: parseUser },
    ],
    compose: { key: "user", as: "text" },
    otherNames: ["runAsUser"],
  },
  groups: {
    form: textSet(listOf("a list such as [video]", parsedText("a group", parseGroup))),
    type: "list of groups",
    meaning:
      "More groups of the user, beside those from the image (Kubernetes: supplementalGroups): names from the image, or numeric ids.",
    example: "[video, 44]",
    flags: [
      {
        usage: "--group-add <group>",
        help: "one more group of its user",
        repeats: "items",
        check: parseGroup,
      },
    ],
    compose: { key: "group_add", as: "texts" },
    otherNames: ["supplementalGroups"],
  },
} satisfies Partial<Table<ContainerTemplate>>;
