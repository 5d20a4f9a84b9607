// Generates src/fields.txt from the sources of Kubernetes' Go types. Run it in the crate's directory:
//
//	GOTOOLCHAIN=go1.27.3 go run generate/main.go > src/fields.txt
//
// src/table.rs describes the output.
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Newest first. The others add only the kinds and fields that the first has removed.
var versions = []string{"v0.38.0", "v0.37.2", "v0.34.1", "v0.29.15", "v0.24.17"}

var modules = []string{"api", "apimachinery", "apiextensions-apiserver", "kube-aggregator"}

const (
	machinery  = "k8s.io/apimachinery/pkg/"
	meta       = machinery + "apis/meta/v1."
	extensions = "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/"
)

// The types that the decoder implements. Most have their own MarshalJSON.
var primitives = map[string]string{
	"string": "string", "bool": "bool", "int32": "int", "int64": "int", "float64": "double",
	meta + "Time":                         "time",
	meta + "MicroTime":                    "microtime",
	meta + "FieldsV1":                     "raw",
	machinery + "api/resource.Quantity":   "quantity",
	machinery + "util/intstr.IntOrString": "intorstring",
	machinery + "runtime.RawExtension":    "raw",
	extensions + "v1.JSON":                "raw",
	extensions + "v1beta1.JSON":           "raw",
}

var (
	// Struct tags can have the wrong number, so the numbers come from the generated decoders.
	decoder = regexp.MustCompile(`(?ms)^func \(m \*(\w+)\) Unmarshal\(.*?^}`)
	branch  = regexp.MustCompile(`(?ms)^\t\tcase (\d+):.*?wrong wireType = %d for field (\w+)"`)
	group   = regexp.MustCompile(`GroupName = "(.*)"`)
)

// A type declaration in one version.
type declaration struct {
	pkg       string
	imports   map[string]string
	expr      ast.Expr
	numbers   map[string]int // By Go field name; nil if the type is not a protobuf message.
	isRetired bool
}

var (
	declarations = map[string][]*declaration{} // By qualified name, newest first.
	hasMarshaler = map[string]bool{}
	kinds        = map[string]string{} // From "apiVersion Kind" to the qualified name.
	names        = map[string]string{} // From a qualified name to the name in the table.
	nameOfBody   = map[string]string{} // Types with equal fields share a line.
	taken        = map[string]int{}
	lines        []string
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func download(module string) string {
	command := exec.Command("go", "mod", "download", "-json", module)
	command.Stderr = os.Stderr
	var result struct{ Dir string }
	if err := json.Unmarshal(must(command.Output()), &result); err != nil {
		log.Fatal(err)
	}
	return result.Dir
}

func loadPackage(pkg, dir string, isRetired bool) {
	numbers := map[string]map[string]int{}
	var apiVersion string
	var files []*ast.File
	for _, name := range must(filepath.Glob(filepath.Join(dir, "*.go"))) {
		source := string(must(os.ReadFile(name)))
		for _, function := range decoder.FindAllStringSubmatch(source, -1) {
			numbers[function[1]] = map[string]int{}
			for _, field := range branch.FindAllStringSubmatch(function[0], -1) {
				numbers[function[1]][field[2]] = must(strconv.Atoi(field[1]))
			}
		}
		if match := group.FindStringSubmatch(source); match != nil {
			apiVersion = path.Join(match[1], path.Base(pkg))
		}
		if !strings.HasSuffix(name, "_test.go") && !strings.Contains(path.Base(name), "generated") {
			files = append(files, must(parser.ParseFile(token.NewFileSet(), name, source, 0)))
		}
	}
	for _, file := range files {
		imports := map[string]string{}
		for _, spec := range file.Imports {
			target := must(strconv.Unquote(spec.Path.Value))
			if spec.Name != nil {
				imports[spec.Name.Name] = target
			} else {
				imports[path.Base(target)] = target
			}
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv != nil && node.Name.Name == "MarshalJSON" {
					hasMarshaler[pkg+"."+goName(node.Recv.List[0].Type)] = true
				}
				return false
			case *ast.TypeSpec:
				name := pkg + "." + node.Name.Name
				found := &declaration{pkg, imports, node.Type, numbers[node.Name.Name], isRetired}
				declarations[name] = append(declarations[name], found)
				if apiVersion != "" && found.isObject() {
					kinds[apiVersion+" "+node.Name.Name] = name
				}
			}
			return true
		})
	}
}

// The name of an embedded field or a receiver.
func goName(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.StarExpr:
		return goName(expr.X)
	case *ast.SelectorExpr:
		return expr.Sel.Name
	}
	return expr.(*ast.Ident).Name
}

func (d *declaration) qualified(expr ast.Expr) string {
	if selector, ok := expr.(*ast.SelectorExpr); ok {
		return d.imports[goName(selector.X)] + "." + selector.Sel.Name
	}
	if name := goName(expr); primitives[name] != "" {
		return name
	}
	return d.pkg + "." + goName(expr)
}

func (d *declaration) isAlias() bool {
	_, ok := d.expr.(*ast.SelectorExpr)
	return ok
}

func (d *declaration) isObject() bool {
	structure, ok := d.expr.(*ast.StructType)
	return ok && d.numbers["ObjectMeta"] == 1 && goName(structure.Fields.List[0].Type) == "TypeMeta" &&
		!strings.HasPrefix(d.pkg, machinery)
}

// Returns the shape ("l", "m" or none) and the table's name of a field's type.
func (d *declaration) resolve(expr ast.Expr) (shape, name string) {
	element := func(expr ast.Expr) string {
		shape, name := d.resolve(expr)
		if shape != "" {
			log.Fatalf("failed to describe a nested collection of %s in %s", name, d.pkg)
		}
		return name
	}
	switch expr := expr.(type) {
	case *ast.StarExpr:
		return d.resolve(expr.X)
	case *ast.MapType:
		return "m", element(expr.Value)
	case *ast.ArrayType:
		if ident, ok := expr.Elt.(*ast.Ident); ok && ident.Name == "byte" {
			return "", "bytes"
		}
		return "l", element(expr.Elt)
	}
	name = d.qualified(expr)
	if primitive := primitives[name]; primitive != "" {
		return "", primitive
	}
	if len(declarations[name]) == 0 {
		log.Fatalf("failed to find the type %s", name)
	}
	if target := declarations[name][0]; target.numbers == nil || target.isAlias() {
		return target.resolve(target.expr)
	}
	return "", message(name)
}

// Describes the fields whose numbers and names are not in `seen`.
func (d *declaration) fields(seen map[string]bool) (described []string) {
	for _, field := range d.expr.(*ast.StructType).Fields.List {
		var name string
		if len(field.Names) > 0 {
			name = field.Names[0].Name
		} else {
			name = goName(field.Type)
		}
		number := strconv.Itoa(d.numbers[name])
		if number == "0" || seen[number] {
			continue
		}
		tag := reflect.StructTag(must(strconv.Unquote(field.Tag.Value)))
		options := strings.Split(tag.Get("json"), ",")
		if options[0] != "" {
			name = options[0]
		}
		if seen[name] {
			continue
		}
		seen[number], seen[name] = true, true
		flags, typeName := d.resolve(field.Type)
		_, isPointer := field.Type.(*ast.StarExpr)
		omitsEmpty := slices.Contains(options[1:], "omitempty") || d.isRetired
		isScalar := slices.Contains([]string{"string", "bytes", "bool", "int", "double"}, typeName)
		switch {
		case len(field.Names) == 0 && options[0] == "":
			flags += "i"
		case slices.Contains(options[1:], "omitzero"), omitsEmpty && isScalar && !isPointer && flags == "":
			flags += "e"
		case !omitsEmpty && (isPointer || flags != "" || typeName == "bytes"):
			flags += "n"
		}
		described = append(described, strings.Join([]string{number, name, flags, typeName}, ":"))
	}
	return described
}

// Adds a message to the table, and returns its name there.
func message(qualified string) string {
	if name, ok := names[qualified]; ok {
		return name
	}
	short := path.Ext(qualified)[1:]
	name := short
	if taken[short]++; taken[short] > 1 {
		name += strconv.Itoa(taken[short])
	}
	// A schema contains schemas, so the name must be known before the fields are.
	names[qualified] = name
	newest := declarations[qualified][0]
	keyword, fields := "struct", []string{}
	if list, ok := newest.expr.(*ast.ArrayType); ok {
		_, element := newest.resolve(list.Elt)
		keyword, fields = "union", []string{"1:items:l:" + element}
	} else {
		seen := map[string]bool{}
		for _, version := range declarations[qualified] {
			if !version.isAlias() {
				fields = append(fields, version.fields(seen)...)
			}
		}
		if strings.HasPrefix(short, "JSONSchemaPropsOr") {
			keyword = "union"
		} else if hasMarshaler[qualified] {
			log.Fatalf("failed to describe %s: the decoder does not implement its MarshalJSON", qualified)
		}
	}
	body := keyword + strings.Join(fields, " ")
	if same, ok := nameOfBody[body]; ok {
		names[qualified] = same
		return same
	}
	nameOfBody[body] = name
	lines = append(lines, strings.Join(append([]string{keyword, name}, fields...), " "))
	return name
}

func main() {
	for index, version := range versions {
		for _, module := range modules {
			source := module
			// These types moved in 1.38. Under their old names, their versions still merge.
			if module == "apiextensions-apiserver" && version >= "v0.38" {
				source = "apiextensions-api"
			}
			root := download("k8s.io/" + source + "@" + version)
			for _, pattern := range []string{"*/v*", "pkg/apis/*/v*", "pkg/types"} {
				for _, dir := range must(filepath.Glob(filepath.Join(root, pattern))) {
					loadPackage("k8s.io/"+module+strings.TrimPrefix(dir, root), dir, index > 0)
				}
			}
		}
	}
	fmt.Printf("# Generated by generate/main.go from Kubernetes' Go modules %s. See NOTICE.\n", strings.Join(versions, ", "))
	message(meta + "ObjectMeta")
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		fmt.Println("kind", kind, message(kinds[kind]))
	}
	slices.Sort(lines)
	fmt.Println(strings.Join(lines, "\n"))
}
