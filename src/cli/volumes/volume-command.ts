/** The parent command of `muster volume ...`. */
import type { Program } from "../root.ts";

export const volumeCommand = (program: Program) => program.command("volume").helpCommand(false);

export type VolumeCommand = ReturnType<typeof volumeCommand>;
