/** Container fields for probes, standard input and shutdown. */
import * as v from "valibot";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import { parseStopSignal, parseTarget } from "../../values/container.ts";
import { probesSchema, hookSchema, writtenAction, writtenProbes } from "../../schemas/probe-schema.ts";
import { parsedText, textOf } from "../../schemas/text-schemas.ts";
import type { Table } from "../field.ts";
import { optionalTrueForm, optional } from "../forms.ts";

export const lifecycleFields = {
  probes: {
    form: { schema: v.optional(probesSchema, {}), write: writtenProbes },
    notOfInit: true,
    type: "map",
    meaning: "Health checks for the container.",
    example: "{readiness: {http: 8080/ready}}",
    flags: [],
    compose: undefined,
    otherNames: ["healthcheck"],
  },
  postStart: {
    form: { schema: v.optional(hookSchema), write: writtenAction },
    type: "map",
    meaning:
      "Hook that runs after each start. The probes and the later containers wait for it. If it fails, the container is stopped and `restart` applies. Any HTTP response counts as success.",
    example: "{exec: [create-users]}",
    absent: "nothing",
    notOfInit: true,
    flags: [],
    compose: undefined,
  },
  preStop: {
    form: { schema: v.optional(hookSchema), write: writtenAction },
    notOfInit: true,
    type: "map",
    meaning: "Hook that runs before the stop signal is sent. Its duration counts towards `stopTimeout`.",
    example: "{exec: [nginx, -s, quit]}",
    absent: "nothing",
    flags: [],
    compose: undefined,
    otherNames: ["lifecycle", "hooks"],
  },
  sidecar: {
    form: optionalTrueForm,
    notOfInit: true,
    type: "true or false",
    meaning:
      "Marks the container as a sidecar, such as a proxy. A sidecar starts before the other containers, is restarted while they run, and stops after they exit. Its exit code is ignored. The first container cannot be a sidecar.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  startsBefore: {
    form: optional(textOf("a container's name")),
    type: "name",
    meaning:
      "For a sidecar: an init container, or the first container. The sidecar starts before that container, and all later containers wait for the sidecar's startup probe.",
    example: "main",
    absent: "after the init containers, and nothing waits for the probe",
    notOfInit: true,
    flags: [],
    compose: undefined,
  },
  exitMessageFile: {
    form: optional(parsedText("a path", parseTarget)),
    type: "absolute path",
    meaning:
      "A file that every user of the container may write. After an exit, the container's status has its first 1,024 bytes as `exitMessage`. Has no effect inside a mount.",
    example: "/dev/termination-log",
    absent: "none",
    flags: [],
    compose: undefined,
  },
  stdin: {
    form: optionalTrueForm,
    notOfInit: true,
    type: "true or false",
    meaning: "Keeps standard input open for `muster attach`. If false, the container has no standard input.",
    example: "true",
    flags: [{ usage: "-i, --interactive", help: "keep standard input open for muster attach" }],
    compose: { key: "stdin_open", as: "flag" },
  },
  stdinOnce: {
    form: optionalTrueForm,
    notOfInit: true,
    type: "true or false",
    meaning:
      "With `stdin`, closes standard input when an attached client ends its input or disconnects. Has no effect with `tty`.",
    example: "true",
    flags: [],
    compose: undefined,
  },
  terminal: {
    name: "tty",
    form: optionalTrueForm,
    notOfInit: true,
    type: "true or false",
    meaning: "Allocates a terminal for the container. All output then goes to standard output.",
    example: "true",
    flags: [{ usage: "-t, --tty", help: "allocate a terminal" }],
    compose: { key: "tty", as: "flag" },
  },
  stopSignal: {
    form: optional(parsedText("a signal", parseStopSignal)),
    notOfInit: true,
    type: "signal",
    meaning: "Signal sent to stop the container, as a name with or without `SIG`, or as a number.",
    example: "SIGQUIT",
    absent: "from the image, or SIGTERM",
    flags: [
      {
        usage: "--stop-signal <signal>",
        help: "signal that stops the container (default: from the image)",
        check: parseStopSignal,
      },
    ],
    compose: { key: "stop_signal", as: "text" },
  },
} satisfies Partial<Table<ContainerTemplate>>;
