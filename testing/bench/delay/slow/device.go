package main

import (
	"fmt"
	"time"
	"unique"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// Enough for the logs of all products. Only distinct blocks use memory.
	deviceBytes   = 32 << 30
	blockBytes    = 4096
	writeBytesMax = 1 << 20
	// The number of overlapping requests, as in the queue of a cloud volume.
	queueDepth = 256
)

// The operations of fuse(4) that a single file needs.
const opForget, opGetattr, opOpen, opRead, opWrite, opInit, opInterrupt = 2, 3, 14, 15, 16, 26, 36

type block = [blockBytes]byte

// device is a file in memory. The server of go-fuse is not used, because its goroutines would wait for a free core.
type device struct {
	kernel int
	blocks map[uint64]unique.Handle[block]
	// The current request, and then the data of its answer.
	buffer []byte
}

// mountDevice covers file with one that answers each write after delay. Writes overlap, and a flush takes no time.
func mountDevice(file string, delay time.Duration) {
	kernel, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	must("open /dev/fuse", err)
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", kernel, unix.S_IFREG)
	must("mount a slow device", unix.Mount("slow", file, "fuse", 0, options))
	d := device{kernel, map[uint64]unique.Handle[block]{}, make([]byte, writeBytesMax+2*blockBytes)}
	go hold(kernel, delay, d.receive, func(write fuse.WriteIn) {
		d.reply(write.Unique, 0, bytesOf(&fuse.WriteOut{Size: write.Size}))
	})
}

// receive handles one request. It returns a write, whose answer must wait.
func (d device) receive() (write fuse.WriteIn, isWrite bool) {
	if _, err := unix.Read(d.kernel, d.buffer); err != nil {
		return write, false
	}
	request := unsafe.Pointer(&d.buffer[0])
	switch header := *(*fuse.InHeader)(request); header.Opcode {
	case opWrite:
		write, isWrite = *(*fuse.WriteIn)(request), true
		d.write(write.Offset, d.buffer[unsafe.Sizeof(write):][:write.Size])
	case opRead:
		read := *(*fuse.ReadIn)(request)
		d.read(read.Offset, d.buffer[:read.Size])
		d.reply(header.Unique, 0, d.buffer[:read.Size])
	case opInit:
		d.reply(header.Unique, 0, bytesOf(&fuse.InitOut{
			Major: 7, Minor: 38, Flags: fuse.CAP_ASYNC_DIO | fuse.CAP_BIG_WRITES | fuse.CAP_MAX_PAGES,
			MaxBackground: queueDepth, CongestionThreshold: queueDepth,
			MaxWrite: writeBytesMax, MaxPages: uint16(writeBytesMax / unix.Getpagesize()),
		}))
	case opGetattr:
		file := fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Size: deviceBytes, Mode: unix.S_IFREG | 0o600, Nlink: 1}
		d.reply(header.Unique, 0, bytesOf(&fuse.AttrOut{Attr: file}))
	case opOpen:
		d.reply(header.Unique, 0, bytesOf(&fuse.OpenOut{OpenFlags: fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES}))
	case opForget, opInterrupt:
	default:
		d.reply(header.Unique, unix.ENOSYS, nil)
	}
	return write, isWrite
}

func (d device) reply(id uint64, failure unix.Errno, body []byte) {
	header := fuse.OutHeader{Status: -int32(failure), Unique: id}
	header.Length = uint32(len(bytesOf(&header)) + len(body))
	// This fails only if the caller was killed.
	_, _ = unix.Writev(d.kernel, [][]byte{bytesOf(&header), body})
}

func (d device) read(at uint64, data []byte) {
	for len(data) > 0 {
		content := d.block(at / blockBytes)
		count := copy(data, content[at%blockBytes:])
		at, data = at+uint64(count), data[count:]
	}
}

func (d device) write(at uint64, data []byte) {
	for len(data) > 0 {
		content := d.block(at / blockBytes)
		count := copy(content[at%blockBytes:], data)
		if content == (block{}) {
			delete(d.blocks, at/blockBytes)
		} else {
			d.blocks[at/blockBytes] = unique.Make(content)
		}
		at, data = at+uint64(count), data[count:]
	}
}

func (d device) block(number uint64) block {
	if content, isWritten := d.blocks[number]; isWritten {
		return content.Value()
	}
	return block{}
}

func bytesOf[T any](value *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(value)), unsafe.Sizeof(*value))
}
