package proxy

// restartFrame is a WebSocket close frame with the code 1012, Service Restart.
var restartFrame = []byte{0x88, 2, 1012 >> 8, 1012 & 0xff}

// frames follows the boundaries of the frames in one direction of a WebSocket (RFC 6455, section 5.2). It neither
// validates them nor reads their payload. The zero value is at the start of a frame.
type frames struct {
	left     uint64 // bytes of the payload that have yet to pass
	inHeader bool   // only the first byte of a frame has passed
	extended uint8  // bytes of the extended length that have yet to pass
	mask     uint8  // bytes of the masking key that have yet to pass
	closed   bool   // a close frame has begun
}

// advance follows the next bytes.
func (f *frames) advance(b []byte) {
	for len(b) > 0 {
		n := 1
		switch {
		case f.inHeader:
			f.inHeader, f.left, f.mask = false, uint64(b[0]&0x7f), b[0]>>7*4
			switch f.left {
			case 126:
				f.left, f.extended = 0, 2
			case 127:
				f.left, f.extended = 0, 8
			}
		case f.extended > 0:
			f.left = f.left<<8 | uint64(b[0])
			f.extended--
		case f.mask > 0:
			f.mask--
		case f.left > 0:
			n = int(min(f.left, uint64(len(b))))
			f.left -= uint64(n)
		default:
			f.inHeader, f.closed = true, f.closed || b[0]&0x0f == 8
		}
		b = b[n:]
	}
}

// mayClose reports whether a close frame may follow: no frame is incomplete, and none was a close frame.
func (f *frames) mayClose() bool { return *f == frames{} }
