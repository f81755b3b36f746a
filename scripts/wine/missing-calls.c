// Supplies features of Windows that Bun needs and Wine 8 lacks. It is built as
// bcryptprimitives.dll in the tests' Wine prefix, and is no part of Midge.

#include <winsock2.h>
#include <windows.h>
#include <winternl.h>

BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);

// Bun takes its random numbers from this function.
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE data, SIZE_T size) {
  return SystemFunction036(data, size);
}

// Wine reports paths as \Device\HarddiskVolume1\..., but cannot open them. This changes them to
// \??\C:\..., which Bun needs to list or remove a directory tree.
static NTSTATUS NTAPI createFile(PHANDLE handle, ACCESS_MASK access, POBJECT_ATTRIBUTES object,
                                 PIO_STATUS_BLOCK status, PLARGE_INTEGER size, ULONG attributes,
                                 ULONG sharing, ULONG disposition, ULONG options, PVOID extended,
                                 ULONG extendedLength) {
  static const WCHAR device[] = L"\\Device\\HarddiskVolume1\\";
  WCHAR path[2048] = L"\\??\\C:\\";
  const size_t deviceBytes = sizeof device - sizeof(WCHAR), driveBytes = wcslen(path) * sizeof(WCHAR);
  OBJECT_ATTRIBUTES changed = *object;
  UNICODE_STRING name = {0, sizeof path, path}, *given = object->ObjectName;
  if (given && given->Length >= deviceBytes && given->Length < sizeof path &&
      memcmp(given->Buffer, device, deviceBytes) == 0) {
    memcpy((char *)path + driveBytes, (char *)given->Buffer + deviceBytes, given->Length - deviceBytes);
    name.Length = given->Length - deviceBytes + driveBytes;
    changed.ObjectName = &name;
  }
  return NtCreateFile(handle, access, &changed, status, size, attributes, sharing, disposition,
                      options, extended, extendedLength);
}

// Wine lacks FileDispositionInformationEx. With the status that Windows returns on FAT volumes,
// Bun falls back to the older way of deleting a file.
static NTSTATUS NTAPI setInformation(HANDLE handle, PIO_STATUS_BLOCK status, PVOID information,
                                     ULONG length, FILE_INFORMATION_CLASS kind) {
  const NTSTATUS notImplemented = 0xC0000002;
  NTSTATUS result = NtSetInformationFile(handle, status, information, length, kind);
  return result == notImplemented ? STATUS_INVALID_PARAMETER : result;
}

// Bun reads zero bytes to learn whether a dial has succeeded. Windows then reports WSAENOTCONN for
// a refused connection, while Wine reports success.
static int WSAAPI receive(SOCKET socket, char *buffer, int length, int flags) {
  SOCKADDR_STORAGE peer;
  int size = sizeof peer;
  if (length == 0 && getpeername(socket, (SOCKADDR *)&peer, &size) != 0) return SOCKET_ERROR;
  return recv(socket, buffer, length, flags);
}

// Bun looks up the socket functions when it first uses them.
static FARPROC WINAPI findFunction(HMODULE library, const char *name) {
  FARPROC found = GetProcAddress(library, name);
  return found && found == GetProcAddress(library, "recv") ? (FARPROC)receive : found;
}

// Replaces a function in the import table of the program that loads this library.
static void replace(const char *library, const char *name, void *replacement) {
  char *base = (char *)GetModuleHandleW(NULL);
  IMAGE_NT_HEADERS *headers = (void *)(base + ((IMAGE_DOS_HEADER *)base)->e_lfanew);
  IMAGE_DATA_DIRECTORY table = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IAT];
  void **entries = (void **)(base + table.VirtualAddress);
  void *original = GetProcAddress(GetModuleHandleA(library), name);
  for (DWORD at = 0, protection; at < table.Size / sizeof *entries; at++) {
    if (entries[at] == original) {
      VirtualProtect(entries + at, sizeof *entries, PAGE_READWRITE, &protection);
      entries[at] = replacement;
      VirtualProtect(entries + at, sizeof *entries, protection, &protection);
    }
  }
}

BOOL WINAPI DllMain(HINSTANCE library, DWORD reason, LPVOID reserved) {
  if (reason == DLL_PROCESS_ATTACH) {
    replace("ntdll.dll", "NtCreateFile", createFile);
    replace("ntdll.dll", "NtSetInformationFile", setInformation);
    replace("kernel32.dll", "GetProcAddress", findFunction);
  }
  return TRUE;
}
