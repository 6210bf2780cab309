// Lets a program that is linked on a machine with a newer glibc run with glibc 2.28. scripts/package links it into the program.
//
// glibc keeps the earlier versions of its functions, but the linker takes the newest. Here, each function that the program would
// take in a version after 2.28 is defined anew: it calls the earlier version, or does the little that it takes.
//
// If the program needs a newer function, scripts/package names it. Add it here, with the newest version that
// `objdump -T /lib/x86_64-linux-gnu/libc.so.6` lists in parentheses and that is not above 2.28.
#define _GNU_SOURCE
#include <pthread.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef __x86_64__
#error "the versions below are those of x86-64"
#endif

#define EARLIER(version, result, name, parameters, arguments)              \
  extern result earlier_##name parameters;                                 \
  __asm__(".symver earlier_" #name ", " #name "@GLIBC_" version);          \
  result name parameters { return earlier_##name arguments; }

EARLIER("2.2.5", int, pthread_create,
        (pthread_t *thread, const pthread_attr_t *with, void *(*run)(void *), void *argument), (thread, with, run, argument))
EARLIER("2.2.5", int, pthread_join, (pthread_t thread, void **result), (thread, result))
EARLIER("2.2.5", int, pthread_detach, (pthread_t thread), (thread))
EARLIER("2.2.5", int, pthread_mutex_trylock, (pthread_mutex_t *mutex), (mutex))
EARLIER("2.2.5", int, pthread_once, (pthread_once_t *once, void (*run)(void)), (once, run))
EARLIER("2.2.5", int, pthread_rwlock_init, (pthread_rwlock_t *restrict lock, const pthread_rwlockattr_t *restrict with), (lock, with))
EARLIER("2.2.5", int, pthread_rwlock_destroy, (pthread_rwlock_t *lock), (lock))
EARLIER("2.2.5", int, pthread_rwlock_rdlock, (pthread_rwlock_t *lock), (lock))
EARLIER("2.2.5", int, pthread_rwlock_wrlock, (pthread_rwlock_t *lock), (lock))
EARLIER("2.2.5", int, pthread_rwlock_unlock, (pthread_rwlock_t *lock), (lock))
EARLIER("2.2.5", int, pthread_key_create, (pthread_key_t *key, void (*end)(void *)), (key, end))
EARLIER("2.2.5", int, pthread_key_delete, (pthread_key_t key), (key))
EARLIER("2.2.5", void *, pthread_getspecific, (pthread_key_t key), (key))
EARLIER("2.2.5", int, pthread_setspecific, (pthread_key_t key, const void *value), (key, value))
EARLIER("2.2.5", int, pthread_getattr_np, (pthread_t thread, pthread_attr_t *into), (thread, into))
EARLIER("2.2.5", int, pthread_attr_setstacksize, (pthread_attr_t *of, size_t bytes), (of, bytes))
EARLIER("2.2.5", int, pthread_attr_getstack, (const pthread_attr_t *of, void **at, size_t *bytes), (of, at, bytes))
EARLIER("2.2.5", int, pthread_attr_getguardsize, (const pthread_attr_t *of, size_t *bytes), (of, bytes))
EARLIER("2.12", int, pthread_setname_np, (pthread_t thread, const char *name), (thread, name))
EARLIER("2.2.5", void *, dlsym, (void *restrict library, const char *restrict name), (library, name))
EARLIER("2.2.5", double, pow, (double base, double exponent), (base, exponent))
EARLIER("2.2.5", double, exp, (double x), (x))
EARLIER("2.2.5", double, exp2, (double x), (x))
EARLIER("2.2.5", double, log, (double x), (x))
EARLIER("2.2.5", double, log2, (double x), (x))

// Before 2.33, the header turned these into calls with a version of the structure.
enum { STRUCTURE = 1 };
extern int __xstat(int version, const char *path, struct stat *into);
extern int __xstat64(int version, const char *path, struct stat64 *into);
extern int __lxstat64(int version, const char *path, struct stat64 *into);
extern int __fxstat64(int version, int file, struct stat64 *into);
extern int __fxstatat64(int version, int folder, const char *path, struct stat64 *into, int flags);
int stat(const char *restrict path, struct stat *restrict into) { return __xstat(STRUCTURE, path, into); }
int stat64(const char *restrict path, struct stat64 *restrict into) { return __xstat64(STRUCTURE, path, into); }
int lstat64(const char *restrict path, struct stat64 *restrict into) { return __lxstat64(STRUCTURE, path, into); }
int fstat64(int file, struct stat64 *into) { return __fxstat64(STRUCTURE, file, into); }
int fstatat64(int folder, const char *restrict path, struct stat64 *restrict into, int flags) {
  return __fxstatat64(STRUCTURE, folder, path, into, flags);
}

// Later versions added these. The standard library does without them if their addresses are zero, as those of hidden weak symbols are.
// This needs lld, which Rust uses on x86-64: GNU ld has looked into glibc before it reads this file, and ends with an error.
#define ABSENT(name)                                                       \
  extern int name(void) __attribute__((weak, visibility("hidden")));       \
  __attribute__((used)) static int (*const absent_##name)(void) = name;

ABSENT(posix_spawn_file_actions_addchdir_np)
ABSENT(posix_spawn_file_actions_addchdir)
ABSENT(pidfd_spawnp)
ABSENT(pidfd_getpid)

// Since 2.38, C code for the standard of 2023 reads numbers with these functions, which also take binary ones.
extern long earlier_strtol(const char *restrict text, char **restrict end, int base);
__asm__(".symver earlier_strtol, strtol@GLIBC_2.2.5");
long __isoc23_strtol(const char *restrict text, char **restrict end, int base) { return earlier_strtol(text, end, base); }
extern int __isoc99_vsscanf(const char *restrict text, const char *restrict format, va_list into);
int __isoc23_sscanf(const char *restrict text, const char *restrict format, ...) {
  va_list into;
  va_start(into, format);
  int count = __isoc99_vsscanf(text, format, into);
  va_end(into);
  return count;
}

pid_t gettid(void) { return (pid_t)syscall(SYS_gettid); }

// Before 2.34, the program itself ran its constructors, from a function that it gave to glibc. Later versions still accept one.
typedef int main_function(int, char **, char **);
typedef void constructor(int, char **, char **);
extern void _init(void);
extern constructor *__init_array_start[], *__init_array_end[];
static void run_constructors(int count, char **arguments, char **environment) {
  _init();
  for (constructor **next = __init_array_start; next < __init_array_end; next++) (*next)(count, arguments, environment);
}
extern int earlier_start(main_function *, int, char **, constructor *, void (*)(void), void (*)(void), void *);
__asm__(".symver earlier_start, __libc_start_main@GLIBC_2.2.5");
int __libc_start_main(main_function *run, int count, char **arguments, constructor *ignored, void (*end)(void),
                      void (*end_loader)(void), void *stack_end) {
  (void)ignored;
  return earlier_start(run, count, arguments, run_constructors, end, end_loader, stack_end);
}
