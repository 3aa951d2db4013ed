// Counts the lines and words of the given files, or of standard input.
#include <ctype.h>
#include <stdio.h>

static void count(FILE *file, const char *name) {
  long lines = 0, words = 0;
  for (int previous = ' ', c; (c = getc(file)) != EOF; previous = c) {
    lines += c == '\n';
    words += isspace(previous) && !isspace(c);
  }
  printf("%s: %ld lines, %ld words\n", name, lines, words);
}

int main(int argc, char **argv) {
  if (argc == 1) count(stdin, "input");
  for (int i = 1; i < argc; i++) {
    FILE *file = fopen(argv[i], "r");
    if (file == NULL) {
      perror(argv[i]);
      return 1;
    }
    count(file, argv[i]);
    fclose(file);
  }
}
