import { memoryMachine } from "./memory-copier-machine.ts";
import { runVolumeCopierSuite } from "./volume-copier-suite.ts";

runVolumeCopierSuite("memory", memoryMachine);
